// Package liveness finds out from the store which nodes are alive.
//
// If gossip does not hear a node, the node may be dead. But the node may also be alive behind a network split, and still
// write to the same store. Only the store can show whether the node is alive. Every live node renews its record in the
// store, and the record of a dead node expires. An index in the store has the names of all nodes, so a node also finds
// nodes that it has never heard. While all nodes hear each other by gossip, this costs one read a second.
//
// A short-lived program may register, write and leave between two of these reads. So the index also counts registrations.
package liveness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

const (
	// renewInterval is how often a node renews its record. If the record was not renewed for recordTTL, the node counts
	// as dead.
	renewInterval = 3 * time.Second
	recordTTL     = 10 * time.Second
	// checkInterval is how often a node checks which other nodes are alive.
	checkInterval = time.Second
	// pruneAfter is how long the index keeps the name of a node after its record has expired.
	pruneAfter = time.Minute
	// maxRecent is how many registrations the index lists.
	maxRecent = 32
	// stallTimeout is how long a check may take before the store counts as down. It is short enough that the nodes have
	// confirmed an outage to each other before their last successful checks are three seconds old.
	stallTimeout = 500 * time.Millisecond
	// storeTimeout is the time limit for one operation on the store.
	storeTimeout = 2 * time.Second
)

// Options configure a [Monitor]. All but Logger and Now are required.
type Options struct {
	Store   store.Store
	Tenant  string       // the first part of the records' keys
	Self    proto.Sender // this node
	Address string       // where this node receives messages from other nodes
	// Incarnation returns the boot of a node that gossip hears. For any other node, ok is false, and the monitor reads the node's
	// record in the store.
	Incarnation func(name string) (incarnation uint64, ok bool)
	// Report is called after each successful check. It gets the time when the check began, and the nodes that are alive.
	Report func(at time.Time, alive []proto.Sender)
	// Missed is called before Report if a node has come and gone since the previous check. It may have written to the store
	// without sending invalidations. Default: not called.
	Missed func()
	// Down is called for each check that fails or stalls, with the time when the check began. A stalled check may still
	// succeed. Default: not called.
	Down func(at time.Time)
	// Unreachable is called after each successful check. It gets the nodes that have a live record but that gossip does not hear.
	// Default: not called.
	Unreachable func([]Node)
	// Paused reports whether this node does not use the store now. Its record is then not renewed. Default: never.
	Paused func() bool
	// Taken is called if another live node has the name of this node. This node must then end. Default: not called.
	Taken func(by proto.NodeRecord)

	Logger *zap.Logger      // default: no log
	Now    func() time.Time // default time.Now
}

// Node is a node that gossip does not hear.
type Node struct {
	Name    string
	Address string // where the node receives messages from other nodes
	Renews  bool   // the node is certainly alive: it has renewed its record while gossip did not hear it
}

// Monitor renews the record of this node and checks which other nodes are alive. It is safe for concurrent use.
type Monitor struct {
	opts Options

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  task.Group
	ready  chan struct{} // closed after the first successful check

	// writing has a value while this node writes its record, so that no write follows Leave. It also guards gone. A mutex would stop
	// the clock of synctest while the store is slow.
	writing chan struct{}
	gone    bool

	// writing guards these too.
	renewed  time.Time // when this node last wrote its record
	cas      store.CAS // of the record that this node wrote last
	replaced uint64    // the incarnation whose record this node has replaced at its start
	listed   bool      // this node has registered in the index, and its record has not expired since

	unlisted atomic.Bool              // a check has not found this node in the index
	stale    atomic.Pointer[[]string] // names that a check wants removed from the index

	// Only the goroutine of watch uses these.
	seen          map[string]*observed // nodes that are unreachable by gossip
	checked       bool                 // a check has succeeded
	registrations uint64               // of the index at the last successful check
}

// Start starts to renew the record of this node and to check the other nodes. It does not wait for the store.
func Start(opts Options) (*Monitor, error) {
	if opts.Store == nil || opts.Tenant == "" || opts.Self.Node == "" || opts.Self.Incarnation == 0 || opts.Incarnation == nil || opts.Report == nil {
		return nil, errors.New("liveness: Store, Tenant, Self, Incarnation and Report are required")
	}
	if opts.Missed == nil {
		opts.Missed = func() {}
	}
	if opts.Down == nil {
		opts.Down = func(time.Time) {}
	}
	if opts.Unreachable == nil {
		opts.Unreachable = func([]Node) {}
	}
	if opts.Paused == nil {
		opts.Paused = func() bool { return false }
	}
	if opts.Taken == nil {
		opts.Taken = func(proto.NodeRecord) {}
	}
	if opts.Logger == nil {
		opts.Logger = zap.NewNop()
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	m := &Monitor{
		opts:    opts,
		ready:   make(chan struct{}),
		writing: make(chan struct{}, 1),
		seen:    map[string]*observed{},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.tasks.Go(m.run)
	return m, nil
}

// lockWrites waits until no other goroutine writes the record of this node. Call the result at the end.
func (m *Monitor) lockWrites() (end func()) {
	m.writing <- struct{}{}
	return func() { <-m.writing }
}

// Ready returns a channel that is closed after the first successful check. By then, the store has the record of this node, unless
// it refuses writes: a node that starts while the disk is full must still answer reads.
func (m *Monitor) Ready() <-chan struct{} { return m.ready }

// Leave removes this node from the store. Call it while the other nodes still hear this node by gossip. If Leave fails, the other
// nodes believe that this node is alive until its record expires.
func (m *Monitor) Leave(ctx context.Context) error {
	defer m.lockWrites()()
	if m.gone {
		return nil
	}
	m.gone = true
	m.checkExpiry(m.opts.Now())
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	key := proto.NodeKey(m.opts.Tenant, m.opts.Self.Node)
	err := m.opts.Store.Delete(ctx, key, store.Any)
	if err == nil || errors.Is(err, store.ErrNotFound) {
		err = m.edit(ctx, func(names []string) []string { return without(names, m.opts.Self.Node) })
	}
	if err != nil {
		return fmt.Errorf("delete the record of node %s from the store: %w; the other nodes believe that it is alive for up to %v", m.opts.Self.Node, err, recordTTL)
	}
	return nil
}

// awaitInterval is the pause between two looks at the nodes that leave.
const awaitInterval = 20 * time.Millisecond

// AwaitLeaving waits until all other nodes that are leaving have removed themselves from the store, or until ctx ends. If the nodes
// hold the data of the store together, the others need this node until then. Call it after Leave.
func (m *Monitor) AwaitLeaving(ctx context.Context, isLeaving func(node string) bool) {
	for {
		index, err := m.readIndex()
		if err != nil || !slices.ContainsFunc(index.Names, isLeaving) || clock.Sleep(ctx, awaitInterval) != nil {
			return
		}
	}
}

// Close stops the monitor. The record stays in the store until it expires, as after a crash.
func (m *Monitor) Close() {
	m.cancel()
	m.tasks.Close()
}

// run writes the record of this node and the index. The checks have their own goroutine, so that slow writes do not delay
// them. They begin when this node is registered.
func (m *Monitor) run() {
	watching, failing := false, false
	for {
		began := m.opts.Now()
		err := m.renew()
		if err == nil || refused(err) { // a full store may still accept a change of the index
			err = cmp.Or(m.list(), err)
		}
		m.report(&failing, "write", err)
		switch {
		case watching:
		case err == nil || refused(err):
			watching = true
			m.tasks.Go(m.watch)
		default:
			m.opts.Down(began)
		}
		if clock.Sleep(m.ctx, checkInterval) != nil {
			return
		}
	}
}

// watch begins a check every checkInterval.
func (m *Monitor) watch() {
	first, failing := true, false
	for {
		began, next := m.opts.Now(), time.Now().Add(checkInterval)
		stalled := time.AfterFunc(stallTimeout, func() { m.opts.Down(began) })
		err := m.check(began)
		if stalled.Stop() && err != nil {
			m.opts.Down(began)
		}
		m.report(&failing, "read", err)
		if first && err == nil {
			first = false
			close(m.ready)
		}
		if clock.Sleep(m.ctx, time.Until(next)) != nil {
			return
		}
	}
}

// refused reports whether the store can be read but refuses writes.
func refused(err error) bool {
	var refusal *store.RefusedError
	return errors.As(err, &refusal)
}

// report logs the first of several failures, and the next success. failing is whether the previous attempt failed.
func (m *Monitor) report(failing *bool, verb string, err error) {
	if m.ctx.Err() != nil {
		return
	}
	switch {
	case err != nil && !*failing:
		m.opts.Logger.Warn("cannot "+verb+" the node records in the store", zap.Error(err))
	case err == nil && *failing:
		m.opts.Logger.Info("can " + verb + " the node records in the store again")
	}
	*failing = err != nil
}

// checkExpiry makes this node register again if its record may have expired: the others then count it as dead, and
// would miss its next writes if it left before their next check. The caller holds writing.
func (m *Monitor) checkExpiry(now time.Time) {
	if clock.Elapsed(m.renewed, now) > recordTTL-time.Second { // some stores round a deadline to seconds
		m.listed = false
	}
}

// renew writes this node's record if it is due.
func (m *Monitor) renew() error {
	defer m.lockWrites()()
	now := m.opts.Now()
	if m.gone || m.opts.Paused() || !m.renewed.IsZero() && now.Sub(m.renewed) < renewInterval {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, storeTimeout)
	defer cancel()
	cas, err := m.write(ctx, now)
	if err != nil {
		return fmt.Errorf("renew the record of node %s: %w", m.opts.Self.Node, err)
	}
	if !m.gone {
		m.checkExpiry(m.opts.Now())
		m.renewed, m.cas = now, cas
	}
	return nil
}
