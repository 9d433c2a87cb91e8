package proxy

import (
	"slices"
	"sync/atomic"

	"klatch/httpcache"
	"klatch/internal/telemetry/metrics"
)

// reasons lists the reasons for a miss. The proxy counts the misses for each reason.
var reasons = [...]httpcache.Forward{
	httpcache.Bypass, httpcache.Method, httpcache.URIMiss, httpcache.VaryMiss, httpcache.Miss, httpcache.Request, httpcache.Stale, httpcache.Partial,
}

// Counts are the counters of one tenant, or of several together. The zero value is ready to use.
type Counts struct {
	hits, fetches, collapsed, refreshes atomic.Uint64
	fromDisk, fromPeer                  atomic.Uint64
	misses                              [len(reasons)]atomic.Uint64
	origin                              metrics.Histogram
}

// counts are the counters that the proxy uses for one tenant.
type counts struct {
	tenant string
	*Counts
}

// countsOf returns the counters of a tenant.
func (p *Proxy) countsOf(tenant string) *counts {
	if known, ok := p.counts.Load(tenant); ok {
		return known.(*counts)
	}
	known, _ := p.counts.LoadOrStore(tenant, &counts{tenant, p.opts.Counts(tenant)})
	return known.(*counts)
}

// Forget drops the counters of a tenant that was removed.
func (p *Proxy) Forget(tenant string) { p.counts.Delete(tenant) }

func (c *Counts) miss(reason httpcache.Forward) {
	if i := slices.Index(reasons[:], reason); i >= 0 {
		c.misses[i].Add(1)
	}
}

// Stats describe the cache of a proxy.
type Stats struct {
	Bytes     uint64 // memory of everything in the cache
	URLs      int    // URLs with an entry in memory
	Evictions uint64 // URLs that were removed because memory was full

	Disk DiskStats
}

// DiskStats describe the responses on the node's own disk. They are zero without a disk tier.
type DiskStats struct {
	Bytes   int64  // the total size of the files
	Waiting int64  // bytes of responses that are queued for writing
	Written uint64 // responses that were written
	Dropped uint64 // responses that were not written, because the queue or the disk was full
}

// Counted is what [Counts] have counted.
type Counted struct {
	Hits      uint64               // requests answered from memory
	Misses    map[string]uint64    // all other requests, by the reason in Cache-Status
	Collapsed uint64               // misses answered by a fetch that another request on this node had started
	FromDisk  uint64               // misses answered from the disk
	FromPeer  uint64               // misses answered by another node
	Fetches   uint64               // requests to the origin
	Refreshes uint64               // refreshes in the background
	Origin    metrics.Distribution // how long the origin took to begin its answers, or to fail
}

// Read returns the counts so far.
func (c *Counts) Read() Counted {
	read := Counted{
		Hits: c.hits.Load(), Misses: map[string]uint64{}, Collapsed: c.collapsed.Load(), FromDisk: c.fromDisk.Load(),
		FromPeer: c.fromPeer.Load(), Fetches: c.fetches.Load(), Refreshes: c.refreshes.Load(), Origin: c.origin.Read(),
	}
	for i, reason := range reasons {
		read.Misses[string(reason)] = c.misses[i].Load()
	}
	return read
}

// Stats returns the size of the cache, and what was written to the disk so far.
func (p *Proxy) Stats() Stats {
	s := Stats{Bytes: p.memory.entries.WeightedSize(), URLs: p.memory.entries.EstimatedSize(), Evictions: p.memory.evictions.Load()}
	if d := p.disk; d != nil {
		s.Disk = DiskStats{Bytes: d.files.Bytes(), Waiting: d.queued.Load(), Written: d.written.Load(), Dropped: d.dropped.Load()}
	}
	return s
}
