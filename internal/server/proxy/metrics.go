package proxy

import (
	"cmp"

	"klatch/internal/server/proxy/filecache"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

// counts holds a tenant's proxy counters.
type counts struct {
	tenant string
	*traffic.Cache
}

// countsOf returns the counters of a tenant.
func (p *Proxy) countsOf(tenant string) *counts {
	if known, ok := p.counts.Load(tenant); ok {
		return known.(*counts)
	}
	known, _ := p.counts.LoadOrStore(tenant, &counts{tenant, p.opts.Counts(tenant)})
	return known.(*counts)
}

// RemoveTenant drops a deleted tenant's counters.
func (p *Proxy) RemoveTenant(tenant string) { p.counts.Delete(tenant) }

var (
	cacheHits = metrics.New("klatch_http_cache_hits_total",
		"Proxy requests served from memory.", "tenant")
	cacheMisses = metrics.New("klatch_http_cache_misses_total",
		"Proxy cache misses, by Cache-Status reason (RFC 9211).", "tenant", "reason")
	cacheSaved = metrics.New("klatch_http_cache_saved_total",
		"Misses served without an origin request, by source: another request's fetch, the disk or another node.",
		"tenant", "by")
	cacheFetches = metrics.New("klatch_http_cache_origin_requests_total", "Requests to the origin.", "tenant")
	cacheOrigin  = metrics.New("klatch_http_cache_origin_duration_seconds",
		"Time to the start of the origin's response, or to failure.", "tenant")
	cacheRefreshes = metrics.New("klatch_http_cache_refreshes_total",
		"Stale responses that were refreshed in the background.", "tenant")
	cacheBytes = metrics.New("klatch_http_cache_bytes", "Memory used by cached responses.")
	cacheURLs  = metrics.New("klatch_http_cache_objects",
		"URLs with cached responses, or known to be uncacheable.")
	cacheEvictions = metrics.New("klatch_http_cache_evictions_total", "URLs evicted because memory was full.")
	cacheDiskBytes = metrics.New("klatch_http_cache_disk_bytes",
		"Size of the responses in the disk cache, written or queued.", "state")
	cacheDiskTotal = metrics.New("klatch_http_cache_disk_writes_total",
		"Disk cache writes: completed, or dropped because the queue or the disk was full.",
		"outcome")
)

// WriteMetrics writes the metrics of the cache, and the proxy counters of tenants.
func (p *Proxy) WriteMetrics(out metrics.Writer, tenants []*traffic.Tenant) {
	counter := func(m *metrics.Metric, n uint64, labels ...string) { out.Counter(m, float64(n), labels...) }
	for _, t := range tenants {
		if t.Name == traffic.NoTenant {
			continue
		}
		c := &t.Cache
		counter(cacheHits, c.Hits.Load(), t.Name)
		for reason, n := range c.Misses() {
			counter(cacheMisses, n, t.Name, reason)
		}
		counter(cacheSaved, c.Collapsed.Load(), t.Name, "request")
		counter(cacheSaved, c.FromDisk.Load(), t.Name, "disk")
		counter(cacheSaved, c.FromPeer.Load(), t.Name, "node")
		counter(cacheFetches, c.Fetches.Load(), t.Name)
		out.Histogram(cacheOrigin, c.Origin.Read(), t.Name)
		counter(cacheRefreshes, c.Refreshes.Load(), t.Name)
	}
	out.Gauge(cacheBytes, float64(p.memory.entries.WeightedSize()))
	out.Gauge(cacheURLs, float64(p.memory.entries.EstimatedSize()))
	counter(cacheEvictions, p.memory.evictions.Load())
	disk := cmp.Or(p.disk, &diskTier{files: &filecache.Cache{}}) // report zeros if there is no disk tier
	out.Gauge(cacheDiskBytes, float64(disk.files.Bytes()), "written")
	out.Gauge(cacheDiskBytes, float64(disk.queued.Load()), "waiting")
	counter(cacheDiskTotal, disk.written.Load(), "written")
	counter(cacheDiskTotal, disk.dropped.Load(), "dropped")
}
