package node

import (
	"strconv"

	"klatch/internal/telemetry/metrics"
	"klatch/internal/web/traffic"
)

var (
	requestsTotal = metrics.New("klatch_http_requests_total",
		"HTTP requests by listener, tenant and status class. Tenants after the first 20 with traffic are labeled "+
			"other; requests without a tenant are labeled none.",
		"listener", "tenant", "code")
	requestSeconds = metrics.New("klatch_http_request_duration_seconds",
		"Time from receiving a request to starting the response.", "listener", "tenant")
	requestBytes = metrics.New("klatch_http_received_bytes_total",
		"Request body bytes, excluding chunked bodies.", "listener", "tenant")
	responseBytes = metrics.New("klatch_http_sent_bytes_total",
		"Response body bytes.", "listener", "tenant")
	requestsLimited = metrics.New("klatch_http_limited_total",
		"Requests rejected with 429 for exceeding a tenant limit.", "tenant")
)

// writeTraffic writes the request metrics.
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
		"Redis command latency. Pipelined commands report the latency of the whole pipeline.", "tenant")
)

// writeCommands writes a tenant's Redis metrics, if it has had any Redis traffic.
func writeCommands(t *traffic.Tenant, out metrics.Writer) {
	if latency := t.Redis.Latency.Read(); latency.Count > 0 {
		out.Counter(commandsTotal, float64(t.Redis.OK.Load()), t.Name, "ok")
		out.Counter(commandsTotal, float64(t.Redis.Failed.Load()), t.Name, "failed")
		out.Counter(commandsTotal, float64(t.Redis.Limited.Load()), t.Name, "limited")
		out.Histogram(commandSeconds, latency, t.Name)
	}
}
