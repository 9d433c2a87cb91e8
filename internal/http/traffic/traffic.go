// Package traffic collects request metrics per listener and tenant.
package traffic

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"klatch/internal/telemetry/metrics"
)

const (
	// maxNamed bounds label cardinality, since each tenant adds hundreds of time series. The first maxNamed tenants to
	// receive requests get their own counters; the rest share one set.
	maxNamed = 20
	// Others is the label for the shared counters.
	Others = "other"
	// NoTenant is the label for requests without a tenant, such as health checks.
	NoTenant = "none"
)

// Tenant holds the counters for one tenant, or for several that share them.
type Tenant struct {
	Name    string
	Limited atomic.Uint64 // requests rejected by a tenant limit

	listeners []counts // parallel to Meter.listeners
}

// counts holds one tenant's counters on one listener.
type counts struct {
	classes        [6]atomic.Uint64 // by status class
	received, sent atomic.Uint64
	latency        metrics.Histogram
}

// Counts is a snapshot of one tenant's cumulative counters on one listener.
type Counts struct {
	Listener, Tenant string
	Classes          [6]uint64 // responses by status class: 1xx, 2xx, ...
	Received, Sent   uint64    // body bytes
	Latency          metrics.Distribution
}

// Meter holds a node's per-tenant request metrics.
type Meter struct {
	listeners    []string
	none, others *Tenant
	tracer       trace.Tracer // nil if disabled; see TraceWith
	log          *AccessLog   // nil if disabled; see LogTo

	mu    sync.Mutex         // guards named
	named map[string]*Tenant // by tenant key prefix, which is never reused
}

// New returns a meter for the listeners with the given names.
func New(listeners ...string) *Meter {
	m := &Meter{listeners: listeners, named: map[string]*Tenant{}}
	m.none = m.newTenant(NoTenant)
	m.others = m.newTenant(Others)
	return m
}

func (m *Meter) newTenant(name string) *Tenant {
	return &Tenant{Name: name, listeners: make([]counts, len(m.listeners))}
}

// Tenant returns the counters for the tenant whose key prefix is space.
func (m *Meter) Tenant(space, name string) *Tenant {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.named[space]
	if known == nil && len(m.named) >= maxNamed {
		return m.others
	}
	if known == nil {
		known = m.newTenant(name)
		m.named[space] = known
	}
	return known
}

// Shared reports whether t is shared by several tenants.
func (m *Meter) Shared(t *Tenant) bool { return t == m.others }

// RemoveTenant drops a deleted tenant's counters, freeing its slot for another tenant.
func (m *Meter) RemoveTenant(space string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.named, space)
}

// Tenants returns the individually tracked tenants, followed by [Others] and [NoTenant].
func (m *Meter) Tenants() []*Tenant {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append(slices.Collect(maps.Values(m.named)), m.others, m.none)
}

// Counts returns a snapshot for every tenant and listener pair that has seen requests.
func (m *Meter) Counts() (all []Counts) {
	for _, t := range m.Tenants() {
		for i, listener := range m.listeners {
			c := &t.listeners[i]
			read := Counts{
				Listener: listener, Tenant: t.Name,
				Received: c.received.Load(), Sent: c.sent.Load(), Latency: c.latency.Read(),
			}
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
