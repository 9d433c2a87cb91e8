// Package noderecords simulates the node records in the store, for tests that run cluster members without whole nodes.
// It stands in for package liveness, which the tests of package cluster cannot import.
package noderecords

import (
	"context"
	"sync"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	interval = time.Second     // between reads, as in a node
	ttl      = 3 * time.Second // of a record that is no longer renewed; shorter than in a node
)

// tables maps each running test to its table.
var tables sync.Map

// table holds the records of one test.
type table struct {
	mu      sync.Mutex
	renewed map[proto.Sender]time.Time
}

// renew renews the record of self, and returns the nodes with unexpired records.
func (t *table) renew(self proto.Sender, now time.Time) (alive []proto.Sender) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renewed[self] = now
	for node, at := range t.renewed {
		if now.Sub(at) < ttl {
			alive = append(alive, node)
		}
	}
	return alive
}

// Record is the record of one member.
type Record struct {
	table  *table
	self   proto.Sender
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// Start registers a member. Until Stop or the end of the test, it renews the record and passes those of all the test's
// members to present, which is the member's Cluster.SetRegisteredNodes.
func Start(t testing.TB, self proto.Sender, present func(at time.Time, alive []proto.Sender)) *Record {
	shared, loaded := tables.LoadOrStore(t, &table{renewed: map[proto.Sender]time.Time{}})
	if !loaded {
		t.Cleanup(func() { tables.Delete(t) })
	}
	ctx, cancel := context.WithCancel(t.Context())
	r := &Record{table: shared.(*table), self: self, cancel: cancel}
	read := func() {
		now := time.Now()
		present(now, r.table.renew(self, now))
	}
	read()
	r.tasks.Go(func() {
		for clock.Sleep(ctx, interval) == nil {
			read()
		}
	})
	t.Cleanup(r.Stop)
	return r
}

// Stop leaves the record to expire, as after a crash.
func (r *Record) Stop() {
	r.cancel()
	r.tasks.Wait()
}

// Delete removes the record, as a node does before it leaves.
func (r *Record) Delete() {
	r.Stop()
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	delete(r.table.renewed, r.self)
}
