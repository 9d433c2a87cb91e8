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
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/test/couchbase/cbnode"
)

const (
	// increments is the number of acknowledged increments per manager, and pace is the interval between them. When a
	// response is lost, the manager looks for its write in the record, which lists only the last 16. pace must be long
	// enough that fewer than 16 writes follow within the timeout.
	increments = 334
	pace       = 15 * time.Millisecond
	// kvTimeout is short, so that the driver detects faults quickly. late is the delay injected into a write or
	// response, and must exceed kvTimeout.
	kvTimeout = 100 * time.Millisecond
	late      = 250 * time.Millisecond
)

// faultURL makes the driver time out and reconnect quickly.
const faultURL = "kv-timeout=100ms&durability=fast&start-wait=20s"

// TestEveryIncrementCounts has three session managers, each with its own connection, increment a counter in one session
// under fault injection. The final count must include every acknowledged increment. It may also include ambiguous ones,
// but no others.
func TestEveryIncrementCounts(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		name  string
		every uint64 // inject the fault into every nth write
		fault cbnode.Action
	}{
		{"NoFault", 1 << 62, cbnode.Action{}},
		{"ResponseDropped", 20, cbnode.Action{Fault: cbnode.DropResponse}},
		{"RequestDropped", 20, cbnode.Action{Fault: cbnode.DropRequest}},
		{"ResponseAfterTheDeadline", 20, cbnode.Action{After: late}},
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

func TestEveryIncrementCountsDuringOutage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, c := range []struct {
		name       string
		down, back func(t *testing.T, node *cbnode.Cluster)
	}{
		{
			"FreezesAndThaws",
			func(_ *testing.T, node *cbnode.Cluster) { node.Freeze() },
			func(_ *testing.T, node *cbnode.Cluster) { node.Thaw() },
		},
		{
			"GoesAndComesBack",
			func(_ *testing.T, node *cbnode.Cluster) { node.Stop() },
			func(t *testing.T, node *cbnode.Cluster) {
				if err := node.Restart(); err != nil {
					t.Error(err)
				}
			},
		},
		{
			"LosesAllConnections",
			func(_ *testing.T, node *cbnode.Cluster) { node.Disconnect() },
			func(*testing.T, *cbnode.Cluster) {},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newRace(t)
			const outages = 3
			r.run(func(done <-chan struct{}) {
				for i := range int64(outages) {
					// Start each outage while the managers are active, and keep it up long enough for them to notice.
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

// race runs three managers that increment the same counter.
type race struct {
	*testing.T
	node     *cbnode.Cluster
	managers []*sessiondb.Manager
	id       string

	acknowledged, unknown, refused atomic.Int64
}

func newRace(t *testing.T) *race {
	r := &race{T: t, node: startNode(t, cbnode.Options{})}
	for i := range racers {
		engine := record.New(record.Options{
			Store: open(t, options(t, r.node, faultURL)), Publisher: fake.Publisher{},
			Node: fmt.Sprint("n", i), Writer: uint64(i + 1),
		})
		m, err := sessiondb.New(sessiondb.Options{Records: engine})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		r.managers = append(r.managers, m)
	}
	testkit.Eventually(t, maxWait, func() error { // a busy machine can exceed the timeout of faultURL
		s, err := r.managers[0].Create(t.Context(), sessiondb.Draft{
			Attributes: map[string]sessiondb.Value{"n": sessiondb.Bytes([]byte("0"))},
		})
		if err == nil {
			r.id = s.ID()
		}
		return err
	})
	return r
}

// run has each manager perform its increments while disturb injects faults.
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
	r.Logf("%d acknowledged, %d unknown, %d refused, in %s",
		r.acknowledged.Load(), r.unknown.Load(), r.refused.Load(), time.Since(began).Round(time.Millisecond))
}

func (r *race) count(deadline context.Context, m *sessiondb.Manager) {
	next := time.NewTicker(pace)
	defer next.Stop()
	for mine := 0; mine < increments; {
		<-next.C
		ctx, cancel := context.WithTimeout(deadline, 5*kvTimeout)
		_, err := m.Update(ctx, r.id, sessiondb.LoadOptions{}, sessiondb.Request{}, increment)
		cancel()
		switch {
		case deadline.Err() != nil:
			r.Errorf("timed out with %d increments after %s: %v", mine, 2*maxWait, err)
			return
		case err == nil:
			mine++
			r.acknowledged.Add(1)
		case errors.Is(err, sessiondb.ErrOutcomeUnknown):
			r.unknown.Add(1)
		case errors.Is(err, rules.ErrNotFound), errors.Is(err, rules.ErrGone):
			r.Errorf("the session was reported as deleted: %v", err)
			return
		default:
			r.refused.Add(1)
		}
	}
}

func increment(s *sessiondb.Session) error {
	v, _ := s.Get("n")
	n, err := strconv.Atoi(string(v.Data))
	s.Set("n", sessiondb.Bytes([]byte(strconv.Itoa(n+1))))
	return err
}

func (r *race) failures() int64 { return r.unknown.Load() + r.refused.Load() }

// reached waits for n acknowledged increments. It returns false if the managers finish first.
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

// check compares the counter with the acknowledged increments. No increment may be in flight.
func (r *race) check() {
	r.Helper()
	settle := time.NewTimer(2 * late)
	<-settle.C
	var value int64
	testkit.WaitFor(r.T, maxWait, "the counter is read", func() bool {
		s, err := r.managers[0].Load(r.Context(), r.id, sessiondb.LoadOptions{Level: record.Latest})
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
		r.Errorf("counter = %d, want %d acknowledged plus up to %d ambiguous increments", value, least, most-least)
	}
}
