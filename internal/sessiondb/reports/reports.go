// Package reports counts and lists what an operator should know about sessions: conflicts, waits for turns, and signs
// that an application is set up wrongly. Nothing here affects a request's result.
package reports

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sessiondb/races"
	"klatch/internal/telemetry/metrics"
	"klatch/proto"
)

// uncheckedMemory is how long a node reports a save that named no snapshot.
const uncheckedMemory = 15 * time.Minute

// Options configure a [Log]. The functions must not block, and may be nil.
type Options struct {
	// OnNoUsers is called once per tenant, if this node has created many sessions and has seen none with a user.
	OnNoUsers func(tenant string, sessions int)
	// OnConflict is called for each conflict of a request that this process serves. Clients of the HTTP API log their
	// own.
	OnConflict func(tenant, warning string)
}

// Log has the reports of all tenants of a node. It is safe for concurrent use.
type Log struct {
	Rivals *races.Rivals // searches for the first routes of conflicts; the node runs it

	opts    Options
	now     func() time.Time
	tenants sync.Map // each *Tenant, by its key prefix

	conflicts   *races.Log
	waits       *races.WaitLog
	turnWaits   metrics.Histogram // that have ended with the turn
	futileWaits metrics.Histogram // the others
	created     atomic.Uint64
	evicted     atomic.Uint64
}

// Tenant adds the reports of one tenant to a Log. It is safe for concurrent use.
type Tenant struct {
	*Log
	tenant    string
	creations atomic.Uint64 // counted until sawUser is set
	sawUser   atomic.Bool
	unchecked atomic.Int64 // the last NoteUnchecked in Unix milliseconds
}

// NewLog returns an empty Log.
func NewLog(opts Options, now func() time.Time) *Log {
	conflicts := races.NewLog()
	return &Log{
		Rivals: races.NewRivals(conflicts), opts: opts, now: now, conflicts: conflicts, waits: races.NewWaitLog(),
	}
}

// Of returns the tenant with the given key prefix, which it adds if necessary.
func (l *Log) Of(tenant string) *Tenant {
	t, _ := l.tenants.LoadOrStore(tenant, &Tenant{Log: l, tenant: tenant})
	return t.(*Tenant)
}

// Remove forgets a removed tenant.
func (t *Tenant) Remove() {
	t.tenants.Delete(t.tenant)
	t.conflicts.Forget(t.tenant)
	t.waits.Forget(t.tenant)
}

// Totals are the counters of a Log.
type Totals struct {
	WaitedForTurn metrics.Distribution // time that actions have waited until they got their turn
	WaitedInVain  metrics.Distribution // the same for those that have gone on without it

	Created uint64 // sessions created
	Evicted uint64 // sessions ended because their user had too many

	races.Counts // saves that were in conflict with another request
}

// Totals returns a snapshot of the counters.
func (l *Log) Totals() Totals {
	return Totals{l.turnWaits.Read(), l.futileWaits.Read(), l.created.Load(), l.evicted.Load(), l.conflicts.Total()}
}

// NoteEviction counts a session that has ended because its user had too many.
func (l *Log) NoteEviction() { l.evicted.Add(1) }

// NoteUnchecked records that an application of the tenant has saved without a [rules.Snapshot], as a hand-made
// client of the HTTP API may. Such an application looks healthy, but is open to write skew.
func (t *Tenant) NoteUnchecked() { t.unchecked.Store(t.now().UnixMilli()) }

// Unchecked returns the sorted names of all tenants for which NoteUnchecked was called recently on this node.
func (l *Log) Unchecked() (tenants []string) {
	since := l.now().Add(-uncheckedMemory).UnixMilli()
	for tenant, t := range l.tenants.Range {
		if t.(*Tenant).unchecked.Load() > since {
			tenants = append(tenants, proto.TenantName(tenant.(string)))
		}
	}
	slices.Sort(tenants)
	return tenants
}
