package caching

import (
	"cmp"
	"iter"
	"sync"

	"klatch/internal/telemetry/metrics"
	"klatch/module/proxy/internal/filecache"
)

// tenantCounts holds a tenant's proxy counters.
type tenantCounts struct {
	tenant string
	*Counts
}

// counters holds the counters of all tenants.
type counters struct {
	opts     *Options
	byTenant sync.Map // tenant -> *tenantCounts
}

// of returns the counters of a tenant.
func (c *counters) of(tenant string) *tenantCounts {
	if known, ok := c.byTenant.Load(tenant); ok {
		return known.(*tenantCounts)
	}
	known, _ := c.byTenant.LoadOrStore(tenant, &tenantCounts{tenant, c.opts.Counts(tenant)})
	return known.(*tenantCounts)
}

// RemoveTenant drops a deleted tenant's counters.
func (p *Proxy) RemoveTenant(tenant string) { p.counters.byTenant.Delete(tenant) }

// Size returns the number of URLs in memory, and the memory that they use.
func (p *Proxy) Size() (urls, bytes uint64) {
	entries := p.cache.memory.entries
	return uint64(entries.EstimatedSize()), entries.WeightedSize()
}

// WriteMetrics writes the metrics of the cache, and the proxy counters of tenants.
func (p *Proxy) WriteMetrics(out metrics.Writer, tenants iter.Seq2[string, *Counts]) {
	for name, c := range tenants {
		tenant := []string{"tenant", name}
		out.Counter("klatch_http_cache_hits_total", "Proxy requests served from memory.", c.Hits.Load(), tenant...)
		out.Counters("klatch_http_cache_misses_total",
			"Proxy cache misses, by Cache-Status reason (RFC 9211).",
			"reason", c.Misses(), tenant...)
		saved := metrics.Counts{"request": c.Collapsed.Load(), "disk": c.FromDisk.Load(), "node": c.FromPeer.Load()}
		out.Counters("klatch_http_cache_saved_total",
			"Misses served without an origin request, by source: another request's fetch, the disk or another node.",
			"by", saved, tenant...)
		out.Counter("klatch_http_cache_origin_requests_total", "Requests to the origin.", c.Fetches.Load(), tenant...)
		out.Histogram("klatch_http_cache_origin_duration_seconds",
			"Time to the start of the origin's response, or to failure.",
			c.Origin.Read(), tenant...)
		out.Counter("klatch_http_cache_refreshes_total",
			"Stale responses that were refreshed in the background.",
			c.Refreshes.Load(), tenant...)
	}
	p.origin.WriteMetrics(out)
	memory := p.cache.memory
	out.Gauge("klatch_http_cache_bytes", "Memory used by cached responses.", float64(memory.entries.WeightedSize()))
	out.Gauge("klatch_http_cache_objects", "URLs with cached responses, or known to be uncacheable.",
		float64(memory.entries.EstimatedSize()))
	out.Counter("klatch_http_cache_evictions_total", "URLs evicted because memory was full.",
		memory.evictions.Load())
	disk := cmp.Or(p.cache.disk, &diskTier{files: &filecache.Cache{}}) // report zeros if there is no disk tier
	const name = "klatch_http_cache_disk_bytes"
	const help = "Size of the responses in the disk cache, written or queued."
	out.Gauge(name, help, float64(disk.files.Bytes()), "state", "written")
	out.Gauge(name, help, float64(disk.queued.Load()), "state", "waiting")
	out.Counters("klatch_http_cache_disk_writes_total",
		"Disk cache writes: completed, or dropped because the queue or the disk was full.",
		"outcome", metrics.Counts{"written": disk.written.Load(), "dropped": disk.dropped.Load()})
}
