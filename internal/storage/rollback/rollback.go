// Package rollback detects that a store has lost acknowledged writes, and notifies all nodes that use it.
//
// Each node increments its own marker record every second. If it later reads a marker older than an acknowledged write,
// the store has rolled back. This works with every driver, but misses a loss of less than a second, or on a shard that
// holds no marker. Drivers therefore also report failovers and provable losses; see [store.Lineage].
//
// The marker is also the health probe of an idle node. On a sharded store, there is therefore one on each server, and
// they take turns.
//
// A node that detects either writes the time to a shared record, the notice, which all nodes read along with their
// marker. The notice goes through the store because the nodes that need it most may be partitioned from the others.
package rollback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/prefetch"
	"klatch/proto"
	"klatch/store"
)

const (
	// interval is the check interval. Detection takes one interval, and notification another.
	interval = monitor.HeartbeatInterval
	// timeout bounds each read, and the writes of a check.
	timeout = time.Second
	// markerTTL is how long a marker outlives its node. After a longer outage, a rollback cannot be proven.
	markerTTL = 24 * time.Hour
)

// Options configure a [Monitor]. All but Rounds are required.
type Options struct {
	Store       store.Store // the unwrapped driver, because wrappers hide its lineage
	Tenant      string      // key prefix of the records
	Incarnation uint64      // identifies this run of the node
	Now         func() time.Time
	// Rounds are the moments at which to check.
	Rounds clock.Rounds
	// Paused reports whether the node must not use the store now.
	Paused func() bool
	// Handle is called for each event, never concurrently. It must not block or call the Monitor.
	Handle func(Event)
	// Heartbeat is called after each acknowledged marker, which doubles as the health probe of the store. See
	// [monitor.Store.Heartbeat].
	Heartbeat func(began time.Time)
}

// Event is a failover or a rollback.
type Event struct {
	// Lost is when a loss of acknowledged writes was detected, or zero for a failover without a known loss. It is the
	// same on all nodes, and increases with each event.
	Lost time.Time
	// Past is true for a loss that predates this node's first check.
	Past bool
}

// notice holds the times of the latest events in Unix milliseconds. Notices merge by field-wise maximum.
type notice struct{ failover, loss int64 }

const noticeFormat = "%d %d"

// Monitor watches one store for one node. It is safe for concurrent use.
type Monitor struct {
	opts                 Options
	markerKey, noticeKey proto.Key

	mu      sync.Mutex // guards known and checked, and serializes calls to Handle
	known   notice
	checked bool // the notice has been read at least once

	// Owned by Run.
	turn      int                // number of checks
	successes int                // checks in a row that have written their marker
	marks     map[proto.Key]mark // the last acknowledged markers since the last rollback
	lineage   store.Lineage
}

// mark is an acknowledged write of a marker.
type mark struct {
	count uint64
	began time.Time
}

// New returns a monitor. It does nothing until Run is called.
func New(opts Options) *Monitor {
	return &Monitor{
		opts:      opts,
		marks:     map[proto.Key]mark{},
		markerKey: proto.NewKey(opts.Tenant, proto.KindNode, "#marker-"+strconv.FormatUint(opts.Incarnation, 36)),
		noticeKey: proto.NewKey(opts.Tenant, proto.KindNode, "#rollback"),
	}
}

// Run checks the store until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for {
		next := time.After(m.opts.Rounds.Shorten(interval))
		if !m.opts.Paused() {
			m.check(ctx)
		}
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// Report synchronously handles a loss that the caller has detected. The next check notifies the other nodes.
func (m *Monitor) Report() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(notice{loss: m.after(m.known.loss)}, false)
}

// check checks the next server's marker. It is a heartbeat if the last write to each server has succeeded.
func (m *Monitor) check(ctx context.Context) {
	keys := m.markerKeys()
	maps.DeleteFunc(m.marks, func(key proto.Key, _ mark) bool { return !slices.Contains(keys, key) })
	key := keys[m.turn%len(keys)]
	m.turn++
	if !m.checkMarker(ctx, key) {
		m.successes = 0
		return
	}
	m.successes++
	if m.successes >= min(len(keys), m.turn) {
		m.opts.Heartbeat(m.marks[key].began)
	}
}

// checkMarker reads before it writes, because a store may reject writes after a failover. It reports whether it has
// written the marker. Store errors are left to the next check; the node's health probes report them.
func (m *Monitor) checkMarker(ctx context.Context, key proto.Key) bool {
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	records, err := prefetch.Read(reading, m.opts.Store, key, m.noticeKey)
	if err != nil {
		return false
	}
	marker, markerErr := read(ctx, records, key)
	if markerErr != nil && !errors.Is(markerErr, store.ErrCorrupt) {
		return false
	}
	shared, err := read(ctx, records, m.noticeKey)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return false
	}
	var stored notice
	_, _ = fmt.Sscanf(string(shared.Value), noticeFormat, &stored.failover, &stored.loss) // zero if missing or corrupt
	count, _ := strconv.ParseUint(string(marker.Value), 10, 64)

	lineage := store.LineageOf(m.opts.Store)
	failedOver, lost := lineage.Failovers != m.lineage.Failovers, lineage.Losses != m.lineage.Losses
	if last := m.marks[key]; count < last.count {
		clear(m.marks) // the others would report the same event again
		if markerErr == nil {
			failedOver = true
			lost = lost || clock.Elapsed(last.began, m.opts.Now()) < markerTTL/2
		}
	}
	m.lineage = lineage
	known := m.merge(stored, failedOver, lost)

	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	if known != stored {
		value := fmt.Appendf(nil, noticeFormat, known.failover, known.loss)
		// A failover may leave too few replicas for a durable write. If the notice is lost, the next check restores it.
		opts := store.PutOptions{CAS: shared.CAS, TTL: store.Forever, Durability: store.Relaxed}
		_, _ = m.opts.Store.Put(ctx, m.noticeKey, value, opts)
	}
	// The CAS keeps a delayed write from lowering the marker. The marker is only as durable as a client's update.
	next := mark{count: count + 1, began: m.opts.Now()}
	opts := store.PutOptions{CAS: marker.CAS, TTL: markerTTL, Durability: store.Relaxed}
	if _, err := m.opts.Store.Put(ctx, key, strconv.AppendUint(nil, next.count, 10), opts); err != nil {
		return false
	}
	m.marks[key] = next
	return true
}

// markerKeys returns one key for each server of the store.
func (m *Monitor) markerKeys() []proto.Key {
	if sharded, ok := m.opts.Store.(store.Sharded); ok {
		if keys := sharded.Spread(m.markerKey); len(keys) > 0 {
			return keys
		}
	}
	return []proto.Key{m.markerKey}
}

// read returns a record. Missing and corrupt records are empty, and a missing one has the CAS store.Absent.
func read(ctx context.Context, records store.Store, key proto.Key) (store.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	record, err := records.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		return store.Record{CAS: store.Absent}, nil
	} else if err != nil {
		record.Value = nil
	}
	return record, err
}

// merge combines the stored notice with this node's findings, and returns the notice to store. A finding that another
// node has just published does not count as a second event.
func (m *Monitor) merge(stored notice, failedOver, lost bool) notice {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.checked {
		m.checked = true
		m.advance(stored, true)
	}
	next := stored
	switch {
	case stored.loss > m.known.loss:
	case lost:
		next.loss = m.after(m.known.loss)
	case failedOver && stored.failover <= m.known.failover:
		next.failover = m.after(m.known.failover)
	}
	m.advance(next, false)
	return m.known
}

// advance merges next into the known notice, and handles any new event. The caller must hold mu.
func (m *Monitor) advance(next notice, past bool) {
	old := m.known
	m.known = notice{max(old.failover, next.failover), max(old.loss, next.loss)}
	switch {
	case next.loss > old.loss:
		m.opts.Handle(Event{Lost: time.UnixMilli(next.loss), Past: past})
	case next.failover > old.failover && !past:
		m.opts.Handle(Event{})
	}
}

// after returns the time of a new event, which is later than last even if the clocks of nodes differ.
func (m *Monitor) after(last int64) int64 { return max(m.opts.Now().UnixMilli(), last+1) }
