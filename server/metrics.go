package server

import (
	"klatch/internal/server/proxy"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

var (
	changesWatching = metrics.New("klatch_changes_watching",
		"Databases behind the proxy whose changes this node reads. One node reads each of them.")
	changesTold = metrics.New("klatch_changes_published_total",
		"Database changes that this node has purged and published.")
	apiRefusals = metrics.New("klatch_api_refusals_total",
		"Requests to the API that were refused: without a token, with an unknown one, or with one of too small a scope.",
		"reason")
	certificateEnds = metrics.New("klatch_tls_certificate_expiry_timestamp_seconds",
		"Until when a certificate of the listeners is valid, in Unix time.", "file")

	cacheHits = metrics.New("klatch_http_cache_hits_total",
		"Requests that the proxy has answered from memory.", "tenant")
	cacheMisses = metrics.New("klatch_http_cache_misses_total",
		"All others, by the reason that Cache-Status gives (RFC 9211).", "tenant", "reason")
	cacheSaved = metrics.New("klatch_http_cache_saved_total",
		"Misses that needed no request to the origin, by what saved it: another request's fetch, the disk, another node.",
		"tenant", "by")
	cacheFetches = metrics.New("klatch_http_cache_origin_requests_total", "Requests to the origin.", "tenant")
	cacheOrigin  = metrics.New("klatch_http_cache_origin_duration_seconds",
		"Time until the origin began to answer, or failed.", "tenant")
	cacheRefreshes = metrics.New("klatch_http_cache_refreshes_total",
		"Stale responses that were refreshed in the background.", "tenant")
	cacheBytes = metrics.New("klatch_http_cache_bytes", "Memory of the responses that are kept.")
	cacheURLs  = metrics.New("klatch_http_cache_objects",
		"URLs for which responses are kept, or of which it is known that they are not shared.")
	cacheEvictions = metrics.New("klatch_http_cache_evictions_total", "URLs forgotten because memory was full.")
	cacheDiskBytes = metrics.New("klatch_http_cache_disk_bytes",
		"Responses on the node's disk, and those that wait to be written there.", "state")
	cacheDiskTotal = metrics.New("klatch_http_cache_disk_writes_total",
		"Responses for the node's disk: written, or dropped because too many waited or there was no room.",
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
	out.Counter(changesTold, float64(h.feedStats.Told.Load()))
}

// writeCache writes the metrics of the caching proxy.
func writeCache(s proxy.Stats, tenants []*traffic.Tenant, out metrics.Writer) {
	counter := func(m *metrics.Metric, n uint64, labels ...string) { out.Counter(m, float64(n), labels...) }
	for _, t := range tenants {
		if t.Name == traffic.Nobody {
			continue
		}
		c := t.Cache.Read()
		counter(cacheHits, c.Hits, t.Name)
		for reason, n := range c.Misses {
			counter(cacheMisses, n, t.Name, reason)
		}
		counter(cacheSaved, c.Collapsed, t.Name, "request")
		counter(cacheSaved, c.FromDisk, t.Name, "disk")
		counter(cacheSaved, c.FromPeer, t.Name, "node")
		counter(cacheFetches, c.Fetches, t.Name)
		out.Histogram(cacheOrigin, c.Origin, t.Name)
		counter(cacheRefreshes, c.Refreshes, t.Name)
	}
	out.Gauge(cacheBytes, float64(s.Bytes))
	out.Gauge(cacheURLs, float64(s.URLs))
	counter(cacheEvictions, s.Evictions)
	out.Gauge(cacheDiskBytes, float64(s.Disk.Bytes), "written")
	out.Gauge(cacheDiskBytes, float64(s.Disk.Waiting), "waiting")
	counter(cacheDiskTotal, s.Disk.Written, "written")
	counter(cacheDiskTotal, s.Disk.Dropped, "dropped")
}
