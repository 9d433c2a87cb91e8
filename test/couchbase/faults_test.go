package couchbase

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/test/couchbase/cbnode"
)

const (
	// increments is the number of acknowledged increments of each manager. pace is the time between two increments of
	// one manager. If the answer to a write is lost, the manager looks for the write in the record. The record lists
	// only the last 16 writes. So pace must be long enough that fewer than 16 writes follow within the time-out.
	increments = 334
	pace       = 15 * time.Millisecond
	// kvTimeout is short, so that the driver notices faults quickly. late is the delay of a late write or answer. It
	// must be longer than kvTimeout.
	kvTimeout = 100 * time.Millisecond
	late      = 250 * time.Millisecond
)

// faultURL makes the driver time out and reconnect quickly.
const faultURL = "kv-timeout=100ms&durability=none&probe-interval=50ms&start-wait=20s"

// TestEveryIncrementCounts runs three session managers, each with its own connection. They increment a counter in one
// session while the store causes faults. At the end, the counter must include all acknowledged increments. It may also
// include increments with an unknown outcome, but no other increments.
func TestEveryIncrementCounts(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		name  string
		every uint64 // the fault affects one of this many writes
		fault cbnode.Action
	}{
		{"NoFault", 1 << 62, cbnode.Action{}},
		{"AnswerDropped", 20, cbnode.Action{Fault: cbnode.DropAnswer}},
		{"RequestDropped", 20, cbnode.Action{Fault: cbnode.DropRequest}},
		{"AnswerAfterTheDeadline", 20, cbnode.Action{After: late}},
		{"AppliedAfterTheDeadline", 20, cbnode.Action{Before: late}},
		{"ClosedAfterApplying", 20, cbnode.Action{Fault: cbnode.CloseAfter}},
		{"ClosedBeforeApplying", 20, cbnode.Action{Fault: cbnode.CloseBefore}},
		{"TemporaryFailure", 5, cbnode.Action{Fault: cbnode.Refuse}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newRace(t)
			var writes atomic.Uint64
			r.node.SetHook(cbnode.OnWrites(func(cbnode.Request) cbnode.Action {
				if writes.Add(1)%c.every == 0 {
					return c.fault
				}
				return cbnode.Action{}
			}))
			r.run(nil)
			r.node.SetHook(nil)
			r.check()
		})
	}
}

func TestEveryIncrementCountsWhileTheNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		name       string
		down, back func(t *testing.T, node *cbnode.Node)
	}{
		{
			"FreezesAndThaws",
			func(_ *testing.T, node *cbnode.Node) { node.Freeze() },
			func(_ *testing.T, node *cbnode.Node) { node.Thaw() },
		},
		{
			"GoesAndComesBack",
			func(_ *testing.T, node *cbnode.Node) { node.Stop() },
			func(t *testing.T, node *cbnode.Node) {
				if err := node.Restart(); err != nil {
					t.Error(err)
				}
			},
		},
		{
			"LosesAllConnections",
			func(_ *testing.T, node *cbnode.Node) { node.Disconnect() },
			func(*testing.T, *cbnode.Node) {},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newRace(t)
			const outages = 3
			r.run(func(done <-chan struct{}) {
				for i := range int64(outages) {
					// Each outage begins while the managers are working, and lasts until the managers notice it.
					if !r.reached(done, (i+1)*increments/(outages+1)*racers) {
						return
					}
					before := r.failures()
					c.down(t, r.node)
					outage := time.NewTimer(3 * kvTimeout)
					<-outage.C
					c.back(t, r.node)
					t.Logf("outage %d: %d updates failed", i+1, r.failures()-before)
				}
			})
			r.check()
		})
	}
}

const racers = 3

// race has three managers that increment the same counter.
type race struct {
	*testing.T
	node     *cbnode.Node
	managers []*session.Manager
	id       string

	acknowledged, unknown, refused atomic.Int64
}

func newRace(t *testing.T) *race {
	r := &race{T: t, node: startNode(t, cbnode.Options{})}
	for i := range racers {
		engine := record.New(record.Options{
			Store: open(t, options(t, r.node, faultURL)), Publisher: fake.Publisher{}, Node: fmt.Sprint("n", i), Writer: uint64(i + 1),
		})
		m, err := session.New(session.Options{Records: engine})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		r.managers = append(r.managers, m)
	}
	s, err := r.managers[0].Create(t.Context(), session.Draft{Attributes: map[string]session.Value{"n": session.Bytes([]byte("0"))}})
	if err != nil {
		t.Fatal(err)
	}
	r.id = s.ID()
	return r
}

// run lets each manager make its increments. At the same time it calls disturb, which causes faults.
func (r *race) run(disturb func(done <-chan struct{})) {
	r.Helper()
	began := time.Now()
	deadline, cancel := context.WithTimeout(r.Context(), 2*maxWait)
	defer cancel()
	done := make(chan struct{})
	var disturbing, counting sync.WaitGroup
	if disturb != nil {
		disturbing.Go(func() { disturb(done) })
	}
	for _, m := range r.managers {
		counting.Go(func() { r.count(deadline, m) })
	}
	counting.Wait()
	close(done)
	disturbing.Wait()
	r.Logf("%d acknowledged, %d unknown, %d refused, in %s", r.acknowledged.Load(), r.unknown.Load(), r.refused.Load(), time.Since(began).Round(time.Millisecond))
}

func (r *race) count(deadline context.Context, m *session.Manager) {
	next := time.NewTicker(pace)
	defer next.Stop()
	for mine := 0; mine < increments; {
		<-next.C
		ctx, cancel := context.WithTimeout(deadline, 5*kvTimeout)
		_, err := m.Update(ctx, r.id, session.LoadOptions{}, session.CommitOptions{}, increment)
		cancel()
		switch {
		case deadline.Err() != nil:
			r.Errorf("timed out with %d increments after %s: %v", mine, 2*maxWait, err)
			return
		case err == nil:
			mine++
			r.acknowledged.Add(1)
		case errors.Is(err, session.ErrOutcomeUnknown):
			r.unknown.Add(1)
		case errors.Is(err, session.ErrNotFound), errors.Is(err, session.ErrGone):
			r.Errorf("the session was reported as deleted: %v", err)
			return
		default:
			r.refused.Add(1)
		}
	}
}

func increment(s *session.Session) error {
	v, _ := s.Get("n")
	n, err := strconv.Atoi(string(v.Data))
	s.Set("n", session.Bytes([]byte(strconv.Itoa(n+1))))
	return err
}

func (r *race) failures() int64 { return r.unknown.Load() + r.refused.Load() }

// reached waits until n increments were acknowledged. It returns false if the managers finish first.
func (r *race) reached(done <-chan struct{}, n int64) bool {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for r.acknowledged.Load() < n {
		select {
		case <-done:
			return false
		case <-tick.C:
		}
	}
	return true
}

// check compares the counter with the acknowledged increments. No increment may still be running.
func (r *race) check() {
	r.Helper()
	settle := time.NewTimer(2 * late)
	<-settle.C
	var value int64
	testkit.WaitFor(r.T, maxWait, "the counter is read", func() bool {
		s, err := r.managers[0].Load(r.Context(), r.id, session.LoadOptions{Level: record.Latest})
		if err != nil {
			return false
		}
		v, _ := s.Get("n")
		value, err = strconv.ParseInt(string(v.Data), 10, 64)
		if err != nil {
			r.Fatal(err)
		}
		return true
	})
	least := r.acknowledged.Load()
	most := least + r.unknown.Load()
	r.Logf("the counter is %d, want %d to %d", value, least, most)
	if least != racers*increments || value < least || value > most {
		r.Errorf("the counter is %d, but %d increments were acknowledged and %d have an unknown outcome", value, least, most-least)
	}
}
