package node

import (
	"strconv"

	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

var (
	requestsTotal = metrics.New("klatch_http_requests_total",
		"Requests by listener, tenant and class of the status. The first 20 tenants with requests have a name, the rest are other; none is for requests that no tenant has.",
		"listener", "tenant", "code")
	requestSeconds = metrics.New("klatch_http_request_duration_seconds",
		"Time from the request until its answer began.", "listener", "tenant")
	requestBytes = metrics.New("klatch_http_received_bytes_total",
		"Bytes in the bodies of requests, without chunked ones.", "listener", "tenant")
	responseBytes = metrics.New("klatch_http_sent_bytes_total",
		"Bytes in the bodies of answers.", "listener", "tenant")
	requestsLimited = metrics.New("klatch_http_limited_total",
		"Requests that got 429, because they were over a limit of their tenant.", "tenant")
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

var (
	commandsTotal = metrics.New("klatch_redis_commands_total",
		"Redis commands, by outcome: ok, failed in the node or store, or rate limited.",
		"tenant", "outcome")
	commandSeconds = metrics.New("klatch_redis_command_duration_seconds",
		"Time until the answer to a command was ready. A command takes as long as its pipeline.", "tenant")
)

// writeCommands writes the metrics of a tenant's Redis clients, if it has had any.
func writeCommands(t *traffic.Tenant, out metrics.Writer) {
	if latency := t.Redis.Latency.Read(); latency.Count > 0 {
		out.Counter(commandsTotal, float64(t.Redis.Answered.Load()), t.Name, "ok")
		out.Counter(commandsTotal, float64(t.Redis.Failed.Load()), t.Name, "failed")
		out.Counter(commandsTotal, float64(t.Redis.Limited.Load()), t.Name, "limited")
		out.Histogram(commandSeconds, latency, t.Name)
	}
}
