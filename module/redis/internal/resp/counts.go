package resp

import (
	"maps"
	"sync"
	"sync/atomic"

	"klatch/internal/http/traffic"
	"klatch/internal/telemetry/metrics"
)

// Counts counts a tenant's Redis commands. Each command is recorded in Latency and in exactly one outcome.
type Counts struct {
	OK      atomic.Uint64     // includes client errors such as WRONGTYPE
	Failed  atomic.Uint64     // node or store errors
	Limited atomic.Uint64     // rejected by the tenant's rate limit
	Latency metrics.Histogram // measured per pipeline, since replies are sent together

	Hits, Misses atomic.Uint64 // keys that read commands found, and did not find
	Shared       bool          // the counters are those of several tenants
}

// maxUnsupported bounds label cardinality, since clients choose the names. Further names count as "other".
const maxUnsupported = 64

// Unsupported counts a node's unsupported Redis commands by name. It is safe for concurrent use, and the zero value is
// ready to use.
type Unsupported struct {
	mu     sync.Mutex // guards counts
	counts map[string]uint64
}

// Add counts one call of a command. It returns the name under which the call is counted, and whether it is the first.
func (u *Unsupported) Add(name string) (counted string, first bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.counts == nil {
		u.counts = map[string]uint64{}
	}
	if u.counts[name] == 0 && len(u.counts) >= maxUnsupported {
		name = traffic.Others
	}
	u.counts[name]++
	return name, u.counts[name] == 1
}

// Counts returns a snapshot of the number of calls by name.
func (u *Unsupported) Counts() map[string]uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.counts)
}
