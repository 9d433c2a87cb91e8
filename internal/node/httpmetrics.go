package node

import (
	"strconv"

	"klatch/internal/server/proxy"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

var (
	requestsTotal   = metrics.New("klatch_http_requests_total", "Requests by listener, tenant and class of the status. The first 20 tenants with requests have a name, the rest are other; none is for requests that no tenant has.", "listener", "tenant", "code")
	requestSeconds  = metrics.New("klatch_http_request_duration_seconds", "Time from the request until its answer began.", "listener", "tenant")
	requestBytes    = metrics.New("klatch_http_received_bytes_total", "Bytes in the bodies of requests, without chunked ones.", "listener", "tenant")
	responseBytes   = metrics.New("klatch_http_sent_bytes_total", "Bytes in the bodies of answers.", "listener", "tenant")
	requestsLimited = metrics.New("klatch_http_limited_total", "Requests that got 429, because they were over a limit of their tenant.", "tenant")

	cacheHits      = metrics.New("klatch_http_cache_hits_total", "Requests that the proxy has answered from memory.", "tenant")
	cacheMisses    = metrics.New("klatch_http_cache_misses_total", "All others, by the reason that Cache-Status gives (RFC 9211).", "tenant", "reason")
	cacheSaved     = metrics.New("klatch_http_cache_saved_total", "Misses that needed no request to the origin, by what saved it: another request's fetch, the disk, another node.", "tenant", "by")
	cacheFetches   = metrics.New("klatch_http_cache_origin_requests_total", "Requests to the origin.", "tenant")
	cacheOrigin    = metrics.New("klatch_http_cache_origin_duration_seconds", "Time until the origin began to answer, or failed.", "tenant")
	cacheRefreshes = metrics.New("klatch_http_cache_refreshes_total", "Stale responses that were refreshed in the background.", "tenant")
	cacheBytes     = metrics.New("klatch_http_cache_bytes", "Memory of the responses that are kept.")
	cacheURLs      = metrics.New("klatch_http_cache_objects", "URLs for which responses are kept, or of which it is known that they are not shared.")
	cacheEvictions = metrics.New("klatch_http_cache_evictions_total", "URLs forgotten because memory was full.")
	cacheDiskBytes = metrics.New("klatch_http_cache_disk_bytes", "Responses on the node's disk, and those that wait to be written there.", "state")
	cacheDiskTotal = metrics.New("klatch_http_cache_disk_writes_total", "Responses for the node's disk: written, or dropped because too many waited or there was no room.", "outcome")
)

// writeTraffic writes the metrics of the requests.
func writeTraffic(meter *traffic.Meter, out metrics.Writer) {
	for _, c := range meter.Counts() {
		for class, n := range c.Classes {
			if n > 0 {
				out.Counter(requestsTotal, float64(n), c.Listener, c.Tenant, strconv.Itoa(class)+"xx")
			}
		}
		out.Histogram(requestSeconds, c.Latency, c.Listener, c.Tenant)
		out.Counter(requestBytes, float64(c.Received), c.Listener, c.Tenant)
		out.Counter(responseBytes, float64(c.Sent), c.Listener, c.Tenant)
	}
	for _, t := range meter.Tenants() {
		out.Counter(requestsLimited, float64(t.Limited.Load()), t.Name)
		writeCommands(t, out)
	}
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
