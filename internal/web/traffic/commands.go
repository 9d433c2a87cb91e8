package traffic

import (
	"sync/atomic"

	"klatch/internal/telemetry/metrics"
)

// Commands counts the commands of one tenant's Redis clients. Each command is in Latency, and in one of the counters.
type Commands struct {
	Answered atomic.Uint64     // also with an error that the client has caused, such as WRONGTYPE
	Failed   atomic.Uint64     // because of the node or its store
	Limited  atomic.Uint64     // refused, because they were over the tenant's rate
	Latency  metrics.Histogram // a command takes as long as its pipeline, because the answers are sent together
}
