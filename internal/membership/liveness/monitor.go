// Package liveness uses the store to determine which nodes are alive.
//
// A node that gossip cannot reach may be dead, or it may be partitioned and still writing to the same store. Only the
// store can tell the two apart: every live node renews a liveness record there, and a dead node's record expires. An
// index lists all node names, so a node also discovers peers that it has never seen in gossip. While gossip is healthy,
// this costs one read per second, and otherwise two, however many nodes there are.
//
// A short-lived program may register, write and leave between two reads, so the index also counts registrations.
package liveness

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/proto"
	"klatch/store"
)

const (
	// renewInterval is the time within which a node renews its record. A node that has not done so for recordTTL is
	// considered dead.
	renewInterval = 3 * time.Second
	recordTTL     = 10 * time.Second
	// checkInterval is the longest time between two checks of which other nodes are alive.
	checkInterval = time.Second
	// pruneAfter is how long a name stays in the index after its record has expired.
	pruneAfter = time.Minute
	// maxRecent is the number of recent registrations kept in the index.
	maxRecent = 32
	// stallTimeout is how long a check may take before the store counts as down. It is short enough that the nodes have
	// confirmed an outage to each other before their last successful checks are three seconds old.
	stallTimeout = 500 * time.Millisecond
	// storeTimeout bounds a single store operation.
	storeTimeout = 2 * time.Second
)

var indexKey = proto.NodeIndexKey(proto.DefaultTenant)

func nodeKey(name string) proto.Key { return proto.NodeKey(proto.DefaultTenant, name) }

// Options configure a [Monitor]. PublicKey, API, Keys, Listed, Pruned, Full, Paused, Unsettled and Rounds are optional.
type Options struct {
	Store   store.Store
	Self    proto.Sender // this node
	Address string       // this node's cluster address
	// PublicKey is published in this node's record, where its peers find it with [PublicKey].
	PublicKey ed25519.PublicKey
	// API returns the endpoint that this node publishes in its record. It is nil if the node does not serve the API.
	API     func() proto.APIEndpoint
	Caching proto.Caching // is published with API
	// Keys returns the keys that encrypt and authenticate the addresses and public keys in the records. The rest of a
	// record is plaintext, so that a node counts as alive whichever keys it has.
	Keys Keys
	// Incarnation returns the incarnation of a node that gossip can reach. For any other node ok is false, and the
	// monitor falls back to its liveness record.
	Incarnation func(name string) (incarnation uint64, ok bool)
	// Report is called after each successful check with the check's start time and the live nodes.
	Report func(at time.Time, alive []proto.Sender)
	// Missed is called before Report if a node has come and gone since the previous check, has restarted without
	// leaving, or has failed shortly before this node started. Its writes may have no invalidations.
	Missed func()
	// Down is called with the start time of each check that fails or stalls. A stalled check may still succeed.
	Down func(at time.Time)
	// Unreachable is called after each successful check with the nodes that have a live record but that gossip cannot
	// reach.
	Unreachable func([]Node)
	// Listed is called after Unreachable with the same nodes, and with all names in the index. Optional.
	Listed func(names []string, unreachable []Node)
	// Pruned is called after this node has removed a failed node from the index. Optional.
	Pruned func(ctx context.Context, name string)
	// Full is called every second while the store has no room for the node records. Nodes that cannot register may then
	// be deleting records without invalidations. Optional.
	Full func()
	// Paused reports whether this node has stopped using the store, in which case its record is not renewed. Optional.
	Paused func() bool
	// Unsettled reports whether writes of this node may still land. If so, Leave keeps its name in the index, as after
	// a crash, which warns the nodes that start next. Optional.
	Unsettled func() bool
	// Taken is called if another live node has this node's name. This node must then exit.
	Taken func(by proto.NodeRecord)
	// Clocks receives the live nodes of each check, and the times in their records.
	Clocks *Clocks
	// Rounds are the moments at which to check. Optional.
	Rounds clock.Rounds

	Logger *zap.Logger
	Now    func() time.Time
}

// Node is a node that gossip cannot reach.
type Node struct {
	Name    string
	Address string // its cluster address; empty if its record is unreadable
	Renews  bool   // it has renewed its record while unreachable, so it is definitely alive
}

// Monitor renews this node's liveness record and tracks which other nodes are alive. It is safe for concurrent use.
type Monitor struct {
	opts Options

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	tasks  task.Group
	ready  chan struct{} // closed after the first successful check

	permit  atomic.Pointer[permit]  // nil if there is none
	attempt atomic.Pointer[attempt] // the one in flight, or else the next
	wake    chan struct{}           // starts the next attempt early

	unreachable atomic.Pointer[[]Node] // at the last successful check

	alive     chan []proto.Sender // passes the result of a check to followEndpoints
	endpoints atomic.Pointer[[]Endpoint]

	// writing is a lock held while this node writes its record, so that no write follows Leave. It also guards gone. It
	// is a channel because a blocked mutex would stop the synctest clock while the store is slow.
	writing chan struct{}
	gone    bool

	// Also guarded by writing.
	renewed   time.Time // when this node last wrote its record
	cas       store.CAS // CAS of that write
	replaced  uint64    // the incarnation whose record this node replaced at startup
	revived   store.CAS // of the record of that incarnation, if it has come back since
	attempted bool      // this node may have added its name to the index
	restarted bool      // it has yet to register a restartMarker
	listed    bool      // this node has registered in the index, and its record has not expired since
	listedAt  time.Time // when it last registered

	unlisted atomic.Bool              // a check found this node missing from the index
	stale    atomic.Pointer[[]string] // names to prune from the index

	// Owned by the watch goroutine.
	seen          map[string]*observed // nodes that are unreachable by gossip
	checked       bool                 // a check has succeeded
	registrations uint64               // the index's counter at the last successful check
}

// Start begins renewing this node's record and checking the other nodes. It does not wait for the store.
func Start(opts Options) *Monitor {
	m := &Monitor{
		opts:    opts,
		ready:   make(chan struct{}),
		wake:    make(chan struct{}, 1),
		alive:   make(chan []proto.Sender, 1),
		writing: make(chan struct{}, 1),
		seen:    map[string]*observed{},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.unreachable.Store(new([]Node))
	m.attempt.Store(newAttempt())
	m.tasks.Go(m.run)
	if opts.API != nil {
		m.tasks.Go(m.followEndpoints)
	}
	return m
}

// lockWrites acquires the writing lock and returns a function that releases it.
func (m *Monitor) lockWrites() (end func()) {
	m.writing <- struct{}{}
	return func() { <-m.writing }
}

// Ready returns a channel that is closed after the first successful check. By then this node is listed in the index,
// unless the store rejects all writes: a node that starts while the disk is full must still serve reads.
func (m *Monitor) Ready() <-chan struct{} { return m.ready }

// UnreachableWriters returns the number of nodes that gossip cannot reach, but that keep renewing their records.
func (m *Monitor) UnreachableWriters() (count int) {
	for _, node := range *m.unreachable.Load() {
		if node.Renews {
			count++
		}
	}
	return count
}

// Leave deregisters this node from the store. Call it before leaving gossip. If it fails, the other nodes consider this
// node alive until its record expires.
func (m *Monitor) Leave(ctx context.Context) error {
	defer m.lockWrites()()
	if m.gone {
		return nil
	}
	m.gone = true
	m.permit.Store(nil)
	m.checkExpiry(m.opts.Now())
	unsettled := m.opts.Unsettled != nil && m.opts.Unsettled()
	if unsettled { // register a restartMarker, for the peers that have lost the warnings of those writes
		m.listed = false
		m.restarted = true
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	err := m.opts.Store.Delete(ctx, nodeKey(m.opts.Self.Node), store.Any)
	// A record on a failed shard expires by itself. But while the name is in the index, the peers count it as alive.
	if err == nil || errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrPartial) {
		err = m.edit(ctx, func(names []string) []string {
			if unsettled {
				return names
			}
			return without(names, m.opts.Self.Node)
		})
	}
	if err != nil {
		return fmt.Errorf("delete the record of node %s from the store: %w; the other nodes will consider it alive "+
			"for up to %v", m.opts.Self.Node, err, recordTTL)
	}
	return nil
}

// awaitInterval is the polling interval of AwaitLeaving.
const awaitInterval = 20 * time.Millisecond

// AwaitLeaving blocks until all other departing nodes have deregistered, or ctx is done. With the embedded store, they
// need this node until then. Call it after Leave.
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

// run writes this node's record and the index. Checks start once the node is registered, and run in their own goroutine
// so that slow writes do not delay them.
func (m *Monitor) run() {
	watching, failing := false, false
	for {
		began := m.opts.Now()
		err := m.refresh()
		ended := m.attempt.Swap(newAttempt())
		ended.err = err
		close(ended.done)
		if errors.Is(err, store.ErrFull) && m.opts.Full != nil {
			m.opts.Full()
		}
		m.report(&failing, "write", err)
		switch {
		case watching:
		case err == nil, store.IsReadOnly(err), m.permit.Load() != nil: // with a permit, only its record is missing
			watching = true
			m.tasks.Go(m.watch)
		default:
			m.opts.Down(began)
		}
		select {
		case <-time.After(checkInterval):
		case <-m.wake:
		case <-m.ctx.Done():
			return
		}
	}
}

// watch starts a check at least every checkInterval.
func (m *Monitor) watch() {
	first, failing := true, false
	for {
		began, next := m.opts.Now(), time.Now().Add(m.opts.Rounds.Shorten(checkInterval))
		stalled := time.AfterFunc(stallTimeout, func() { m.opts.Down(began) })
		err := m.check(began)
		if stalled.Stop() && err != nil {
			m.opts.Down(began)
		}
		m.report(&failing, "read", err)
		if err == nil {
			// The rollback marker was read in the same round, and is written now. A renewal can share its commit.
			m.refreshSoon()
		}
		if first && err == nil {
			first = false
			close(m.ready)
		}
		if clock.Sleep(m.ctx, time.Until(next)) != nil {
			return
		}
	}
}

// report logs transitions between failure and success. failing tracks whether the previous attempt failed.
func (m *Monitor) report(failing *bool, verb string, err error) {
	if m.ctx.Err() != nil {
		return
	}
	switch {
	case err != nil && !*failing:
		level := zap.WarnLevel
		if errors.Is(err, store.ErrUnavailable) { // the node reports that as a health problem
			level = zap.InfoLevel
		}
		m.opts.Logger.Log(level, "cannot "+verb+" the node records in the store", zap.Error(err))
	case err == nil && *failing:
		m.opts.Logger.Info("can " + verb + " the node records in the store again")
	}
	*failing = err != nil
}

// renew writes this node's record, unless the next call will be early enough. The caller holds writing.
func (m *Monitor) renew() error {
	now, paused := m.opts.Now(), m.opts.Paused != nil && m.opts.Paused()
	if m.gone || paused || !m.renewed.IsZero() && now.Sub(m.renewed) <= renewInterval-checkInterval {
		return nil
	}
	cas, err := m.write(now)
	if err != nil {
		return fmt.Errorf("renew the record of node %s: %w", m.opts.Self.Node, err)
	}
	if !m.gone {
		m.checkExpiry(m.opts.Now())
		m.renewed, m.cas = now, cas
	}
	return nil
}
