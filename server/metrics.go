package server

import (
	"klatch/internal/server/proxy"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

var (
	changesWatching = metrics.New("klatch_changes_watching",
		"Origin databases whose change feed this node reads. Each feed is read by one node.")
	changesPublished = metrics.New("klatch_changes_published_total",
		"Database changes that this node has purged and published.")
	apiRefusals = metrics.New("klatch_api_refusals_total",
		"API requests rejected for a missing token, an unknown token or an insufficient scope.",
		"reason")
	certificateEnds = metrics.New("klatch_tls_certificate_expiry_timestamp_seconds",
		"Expiry of a listener's certificate, in Unix time.", "file")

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

// writeMetrics writes the metrics of the node and of its servers.
func (h *host) writeMetrics(out metrics.Writer) {
	h.node.WriteMetrics(out)
	for reason, n := range h.guard.Refusals() {
		out.Counter(apiRefusals, float64(n), string(reason))
	}
	for path, end := range h.transport.expiry() {
		out.Gauge(certificateEnds, float64(end.Unix()), path)
	}
	if h.proxy != nil {
		writeCache(h.proxy.Stats(), h.Tenants.Traffic().Tenants(), out)
	}
	out.Gauge(changesWatching, float64(h.feedStats.Watching.Load()))
	out.Counter(changesPublished, float64(h.feedStats.Published.Load()))
}

// writeCache writes the metrics of the caching proxy.
func writeCache(s proxy.Stats, tenants []*traffic.Tenant, out metrics.Writer) {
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
	out.Gauge(cacheBytes, float64(s.Bytes))
	out.Gauge(cacheURLs, float64(s.URLs))
	counter(cacheEvictions, s.Evictions)
	out.Gauge(cacheDiskBytes, float64(s.Disk.Bytes), "written")
	out.Gauge(cacheDiskBytes, float64(s.Disk.Waiting), "waiting")
	counter(cacheDiskTotal, s.Disk.Written, "written")
	counter(cacheDiskTotal, s.Disk.Dropped, "dropped")
}
