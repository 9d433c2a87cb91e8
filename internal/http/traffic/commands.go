package traffic

import (
	"sync/atomic"

	"klatch/internal/telemetry/metrics"
)

// Commands counts a tenant's Redis commands. Each command is recorded in Latency and in exactly one outcome.
type Commands struct {
	OK      atomic.Uint64     // includes client errors such as WRONGTYPE
	Failed  atomic.Uint64     // node or store errors
	Limited atomic.Uint64     // rejected by the tenant's rate limit
	Latency metrics.Histogram // measured per pipeline, since replies are sent together

	Hits, Misses atomic.Uint64 // keys that read commands found, and did not find
	Shared       bool          // the counters are those of several tenants
}
