// Package traffic measures the requests of a node, for each listener and tenant.
package traffic

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"klatch/internal/telemetry/metrics"
)

// Listeners are the listeners whose requests are measured.
var Listeners = [...]string{"http", "admin", "app", "proxy"}

const (
	// maxNamed is how many tenants have counts of their own: the first ones that get requests. All others share one, because each name
	// costs a monitoring system hundreds of series.
	maxNamed = 20
	// Others is the name of the counts that these others share.
	Others = "other"
	// Nobody is the name in the metrics for requests without a tenant, such as health checks.
	Nobody = "none"
)

// Tenant has the counts of one tenant, or of several that share them.
type Tenant struct {
	Name    string
	Cache   Cache
	Redis   Commands
	Limited atomic.Uint64 // requests over a limit of the tenant

	listeners [len(Listeners)]counts
}

// Total returns the number of HTTP requests on all listeners, and how many of them had a status of 5xx.
func (t *Tenant) Total() (requests, errors uint64) {
	for i := range t.listeners {
		classes := &t.listeners[i].classes
		for class := range classes {
			requests += classes[class].Load()
		}
		errors += classes[5].Load()
	}
	return requests, errors
}

// counts are the counts of one tenant on one listener.
type counts struct {
	classes        [6]atomic.Uint64 // by the first digit of the status
	received, sent atomic.Uint64
	latency        metrics.Histogram
}

// Counts are the requests of one tenant on one listener since the start of the node.
type Counts struct {
	Listener, Tenant string
	Classes          [6]uint64 // how many answers had a status of 1xx, 2xx and so on
	Received, Sent   uint64    // bytes of bodies
	Latency          metrics.Distribution
}

// Meter has the counts of all tenants of a node.
type Meter struct {
	nobody, others *Tenant
	tracer         trace.Tracer // nil: no traces; see TraceWith
	log            *AccessLog   // nil: none; see LogTo
	slow           slowRequests

	mu    sync.Mutex         // guards named
	named map[string]*Tenant // by the tenant's prefix of keys, which no later tenant gets again
}

// New returns a meter.
func New() *Meter {
	return &Meter{nobody: &Tenant{Name: Nobody}, others: &Tenant{Name: Others}, named: map[string]*Tenant{}}
}

// Tenant returns the counts for a tenant. space is the tenant's prefix of keys.
func (m *Meter) Tenant(space, name string) *Tenant {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.named[space]
	if known == nil && len(m.named) >= maxNamed {
		return m.others
	}
	if known == nil {
		known = &Tenant{Name: name}
		m.named[space] = known
	}
	return known
}

// Shared reports whether several tenants share these counts.
func (m *Meter) Shared(t *Tenant) bool { return t == m.others }

// Forget drops the counts of a tenant that was removed. Another tenant can then get counts of its own.
func (m *Meter) Forget(space string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.named, space)
}

// Tenants returns the tenants with counts of their own, and then those for the others and for requests without a tenant.
func (m *Meter) Tenants() []*Tenant {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append(slices.Collect(maps.Values(m.named)), m.others, m.nobody)
}

// Counts returns the counts of each tenant on each listener that has had requests.
func (m *Meter) Counts() (all []Counts) {
	for _, t := range m.Tenants() {
		for i, listener := range Listeners {
			c := &t.listeners[i]
			read := Counts{Listener: listener, Tenant: t.Name, Received: c.received.Load(), Sent: c.sent.Load(), Latency: c.latency.Read()}
			for class := range c.classes {
				read.Classes[class] = c.classes[class].Load()
			}
			if read.Classes != [6]uint64{} {
				all = append(all, read)
			}
		}
	}
	return all
}
