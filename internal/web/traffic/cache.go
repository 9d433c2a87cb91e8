package traffic

import (
	"slices"
	"sync/atomic"

	"klatch/httpcache"
	"klatch/internal/telemetry/metrics"
)

// reasons lists the miss reasons that are counted.
var reasons = [...]httpcache.Forward{
	httpcache.Bypass, httpcache.Method, httpcache.URIMiss, httpcache.VaryMiss,
	httpcache.Miss, httpcache.Request, httpcache.Stale, httpcache.Partial,
}

// Cache holds the caching proxy's counters for one or more tenants. The zero value is ready to use.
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
	Hits      uint64               // requests served from memory
	Misses    map[string]uint64    // all other requests, by Cache-Status reason
	Collapsed uint64               // misses that shared another local request's fetch
	FromDisk  uint64               // misses served from disk
	FromPeer  uint64               // misses served by a peer
	Fetches   uint64               // requests to the origin
	Refreshes uint64               // background refreshes
	Origin    metrics.Distribution // time to the origin's response header or error
}

// Read returns a snapshot of the counters.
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
