// Package rollback detects that a store has lost acknowledged writes, and notifies all nodes that use it.
//
// Each node increments its own marker record every second. If it later reads a marker older than an acknowledged write,
// the store has rolled back. This works with every driver, but misses a loss of less than a second, or on a shard that
// holds no marker. Drivers therefore also report failovers and provable losses; see [store.Lineage].
//
// The marker is also the health probe of an idle node. On a sharded store, it therefore moves to the next server after
// each acknowledged write.
//
// A node that detects either writes the time to a shared record, the notice, which all nodes read along with their
// marker. The notice goes through the store because the nodes that need it most may be partitioned from the others.
package rollback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// Options configure a [Monitor]. All are required.
type Options struct {
	Store       store.Store // the unwrapped driver, because wrappers hide its lineage
	Tenant      string      // key prefix of the records
	Incarnation uint64      // identifies this run of the node
	Now         func() time.Time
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
	turn         uint64    // number of acknowledged markers
	lastKey      proto.Key // key of the last one; zero before the first
	acknowledged uint64    // its value, unless it has been rolled back
	written      time.Time // when its write began
	lineage      store.Lineage
}

// New returns a monitor. It does nothing until Run is called.
func New(opts Options) *Monitor {
	return &Monitor{
		opts:      opts,
		markerKey: proto.NewKey(opts.Tenant, proto.KindNode, "#marker-"+strconv.FormatUint(opts.Incarnation, 36)),
		noticeKey: proto.NewKey(opts.Tenant, proto.KindNode, "#rollback"),
	}
}

// Run checks the store until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		if !m.opts.Paused() {
			m.check(ctx)
		}
		select {
		case <-ticker.C:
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

// check reads before it writes, because a store may reject writes after a failover. Store errors are left to the next
// check; the node's health probes report them.
func (m *Monitor) check(ctx context.Context) {
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nextKey := m.nextKey()
	lastKey := cmp.Or(m.lastKey, nextKey)
	records, err := prefetch.Read(reading, m.opts.Store, lastKey, m.noticeKey)
	if err != nil {
		return
	}
	marker, markerErr := read(ctx, records, lastKey)
	if markerErr != nil && !errors.Is(markerErr, store.ErrCorrupt) {
		return
	}
	shared, err := read(ctx, records, m.noticeKey)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return
	}
	var stored notice
	_, _ = fmt.Sscanf(string(shared.Value), noticeFormat, &stored.failover, &stored.loss) // zero if missing or corrupt
	count, _ := strconv.ParseUint(string(marker.Value), 10, 64)

	lineage := store.LineageOf(m.opts.Store)
	failedOver, lost := lineage.Failovers != m.lineage.Failovers, lineage.Losses != m.lineage.Losses
	if count < m.acknowledged && markerErr == nil {
		failedOver = true
		lost = lost || clock.Elapsed(m.written, m.opts.Now()) < markerTTL/2
	}
	m.lineage = lineage
	m.acknowledged = min(m.acknowledged, count)
	known := m.merge(stored, failedOver, lost)

	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	if known != stored {
		value := fmt.Appendf(nil, noticeFormat, known.failover, known.loss)
		// A failover may leave too few replicas for a durable write. If the notice is lost, the next check restores it.
		opts := store.PutOptions{CAS: shared.CAS, TTL: store.Forever, Durability: store.Relaxed}
		_, _ = m.opts.Store.Put(ctx, m.noticeKey, value, opts)
	}
	if nextKey != lastKey {
		if marker, err = read(ctx, records, nextKey); err != nil && !errors.Is(err, store.ErrCorrupt) {
			return
		}
	}
	// The CAS keeps a delayed write from lowering the marker. The marker is only as durable as a client's update.
	began, opts := m.opts.Now(), store.PutOptions{CAS: marker.CAS, TTL: markerTTL, Durability: store.Relaxed}
	if _, err := m.opts.Store.Put(ctx, nextKey, strconv.AppendUint(nil, m.turn+1, 10), opts); err == nil {
		m.turn++
		m.lastKey = nextKey
		m.acknowledged, m.written = m.turn, began
		m.opts.Heartbeat(began)
	}
}

// nextKey returns the key of the next marker.
func (m *Monitor) nextKey() proto.Key {
	if sharded, ok := m.opts.Store.(store.Sharded); ok {
		if keys := sharded.Spread(m.markerKey); len(keys) > 0 {
			return keys[m.turn%uint64(len(keys))]
		}
	}
	return m.markerKey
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
