package caching

import (
	"slices"
	"sync/atomic"

	"klatch/internal/telemetry/metrics"
	"klatch/module/proxy/internal/httpcache"
)

// reasons lists the miss reasons that are counted.
var reasons = [...]httpcache.Forward{
	httpcache.Bypass, httpcache.Method, httpcache.URIMiss, httpcache.VaryMiss,
	httpcache.Miss, httpcache.Request, httpcache.Stale, httpcache.Partial,
}

// Counts holds the proxy's counters for one or more tenants. The zero value is ready to use.
type Counts struct {
	Hits      atomic.Uint64     // requests served from memory
	Collapsed atomic.Uint64     // misses that shared another local request's fetch
	FromDisk  atomic.Uint64     // misses served from disk
	FromPeer  atomic.Uint64     // misses served by a peer
	Fetches   atomic.Uint64     // requests to the origin
	Refreshes atomic.Uint64     // background refreshes
	Origin    metrics.Histogram // time to the origin's response header or error

	misses [len(reasons)]atomic.Uint64
}

// Miss counts a request that was not served from memory.
func (c *Counts) Miss(reason httpcache.Forward) {
	if i := slices.Index(reasons[:], reason); i >= 0 {
		c.misses[i].Add(1)
	}
}

// Misses returns the number of requests that were not served from memory, by Cache-Status reason.
func (c *Counts) Misses() map[string]uint64 {
	misses := map[string]uint64{}
	for i, reason := range reasons {
		misses[string(reason)] = c.misses[i].Load()
	}
	return misses
}
