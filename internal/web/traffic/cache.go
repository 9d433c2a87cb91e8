package traffic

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

// Cache holds the caching proxy's counters for one tenant, or of several together. The zero value is ready to use.
type Cache struct {
	Hits, Fetches, Collapsed, Refreshes atomic.Uint64
	FromDisk, FromPeer                  atomic.Uint64
	misses                              [len(reasons)]atomic.Uint64
	Origin                              metrics.Histogram
}

// Miss counts a request that was not served from memory.
func (c *Cache) Miss(reason httpcache.Forward) {
	if i := slices.Index(reasons[:], reason); i >= 0 {
		c.misses[i].Add(1)
	}
}

// CacheCounts is a snapshot of a [Cache].
type CacheCounts struct {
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
func (c *Cache) Read() CacheCounts {
	read := CacheCounts{
		Hits: c.Hits.Load(), Misses: map[string]uint64{}, Collapsed: c.Collapsed.Load(), FromDisk: c.FromDisk.Load(),
		FromPeer: c.FromPeer.Load(), Fetches: c.Fetches.Load(), Refreshes: c.Refreshes.Load(), Origin: c.Origin.Read(),
	}
	for i, reason := range reasons {
		read.Misses[string(reason)] = c.misses[i].Load()
	}
	return read
}
