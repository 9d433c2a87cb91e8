package node

import (
	"strconv"

	"klatch/internal/http/traffic"
	"klatch/internal/telemetry/metrics"
)

// writeTraffic writes the metrics of HTTP requests.
func writeTraffic(meter *traffic.Meter, out metrics.Writer) {
	for _, c := range meter.Counts() {
		labels := []string{"listener", c.Listener, "tenant", c.Tenant}
		classes := metrics.Counts{}
		for class, n := range c.Classes {
			if n > 0 {
				classes[strconv.Itoa(class)+"xx"] = n
			}
		}
		out.Counters("klatch_http_requests_total",
			"HTTP requests by listener, tenant and status class. Tenants after the first 20 with traffic are labeled "+
				"other; requests without a tenant are labeled none.",
			"code", classes, labels...)
		out.Histogram("klatch_http_request_duration_seconds",
			"Time from receiving a request to starting the response.",
			c.Latency, labels...)
		out.Counter("klatch_http_received_bytes_total",
			"Request body bytes, excluding chunked bodies.",
			c.Received, labels...)
		out.Counter("klatch_http_sent_bytes_total", "Response body bytes.", c.Sent, labels...)
	}
	for _, t := range meter.Tenants() {
		out.Counter("klatch_http_limited_total",
			"Requests rejected with 429 for exceeding a tenant limit.",
			t.Limited.Load(), "tenant", t.Name)
	}
}
