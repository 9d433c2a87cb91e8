package server

import (
	"klatch/internal/module"
	"klatch/internal/telemetry/metrics"
)

// writeMetrics writes the metrics of the node and of its servers.
func (h *host) writeMetrics(out metrics.Writer) {
	h.Node.WriteMetrics(out)
	for m := range module.Each[module.MetricsWriter](h.modules) {
		m.WriteMetrics(out)
	}
	for reason, n := range h.Guard.Refusals() {
		out.Counter("klatch_api_refusals_total",
			"API requests rejected for a missing token, an unknown token or an insufficient scope.",
			n, "reason", string(reason))
	}
	for path, end := range h.transport.expiry() {
		out.Gauge("klatch_tls_certificate_expiry_timestamp_seconds",
			"Expiry of a listener's certificate, in Unix time.",
			float64(end.Unix()), "file", path)
	}
	buffered, refusals := h.Buffers.Stats()
	out.Gauge("klatch_buffer_bytes", "Memory reserved for large requests and responses in flight.", float64(buffered))
	out.Counter("klatch_buffer_refusals_total",
		"Requests refused because there was no memory for them or their response.", refusals)
}
