package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// minHeapGrowth keeps a node with little data from collecting after every 4 MiB of garbage, which costs a tenth of
	// its CPU time under load.
	minHeapGrowth = 24 << 20
	// minGCPercent bounds the collections of a heap that has almost no pointers, such as one of large sessions.
	minGCPercent = 25
)

// paceCollector lets the heap grow between two collections by the bytes that one scans, until ctx ends. It does nothing
// if the operator has set GOGC.
//
// Go's default lets the heap double, because a collection's cost usually grows with the heap. But half of a node's heap
// or more is attributes and cached values, which have no pointers, and so cost a collection next to nothing.
func paceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" || ctx.Err() != nil {
		return
	}
	last := []metrics.Sample{{Name: "/gc/scan/total:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(last)
	debug.SetGCPercent(gcPercent(last[0].Value.Uint64(), last[1].Value.Uint64()))
	runtime.AddCleanup(new(*byte), paceCollector, ctx) // runs after the next collection
}

// gcPercent returns the value of GOGC for a heap with these scanned and live bytes.
func gcPercent(scanned, live uint64) int {
	const minLive = 4 << 20 // the runtime applies the percentage to at least this much
	return max(int(100*max(scanned, minHeapGrowth)/max(live, scanned, minLive)), minGCPercent)
}
