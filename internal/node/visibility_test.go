package node_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

// oneWay is the network latency in the visibility tests.
const oneWay = time.Millisecond

// writePath is one way to change a record. read returns the value that a node serves to a client without a token.
type writePath struct {
	name  string
	write func(n *machine, value string)
	read  func(n *machine) string
}

// writePaths covers each kind of record, and each entry point of the record engine.
func (r *rig) writePaths() []writePath {
	ctx, id := context.Background(), r.nodes[0].create("")
	readSession := func(n *machine) string { return n.read(id, record.Session) }
	readDocument := func(n *machine) string {
		d, err := n.running().documents.Get(ctx, "doc", document.ReadOptions{})
		r.must(err)
		return string(d.Body)
	}
	counter, counters := proto.NewKey("t", kindTally, "k"), map[*machine]tallies{}
	for _, n := range r.nodes {
		counters[n] = newTallies(n.running().records)
	}
	var counted []string // the value for each count
	return []writePath{
		{"session", func(n *machine, value string) { n.write(id, value) }, readSession},
		{"session, canceled in flight", func(n *machine, value string) {
			n.faults.set(time.Microsecond, 0, false)
			defer n.faults.set(0, 0, false)
			s, err := n.running().sessions.Load(ctx, id, sessiondb.LoadOptions{Level: record.Latest})
			r.must(err)
			s.Set("value", sessiondb.Bytes([]byte(value)))
			canceled, cancel := context.WithCancel(ctx)
			defer time.AfterFunc(time.Nanosecond, cancel).Stop()
			r.must(n.running().sessions.Commit(canceled, s, sessiondb.Request{}))
		}, readSession},
		{"untracked kind, such as users", func(n *machine, value string) {
			r.must(counters[n].increment(ctx, counter))
			counted = append(counted, value)
		}, func(n *machine) string {
			entry, err := counters[n].Get(ctx, counter, record.Want{})
			r.must(err)
			return counted[entry.Value.N-1]
		}},
		{"document", func(n *machine, value string) {
			draft := document.Draft{Body: []byte(value)}
			_, _, err := n.running().documents.Put(ctx, "doc", draft, document.Condition{})
			r.must(err)
		}, readDocument},
		{"transaction", func(n *machine, value string) {
			draft := &document.Draft{Body: []byte(value)}
			_, _, err := n.running().documents.Transact(ctx,
				[]document.Change{{ID: "other", Draft: draft}, {ID: "doc", Draft: draft}})
			r.must(err)
		}, readDocument},
	}
}

func inVisibilityRig(t *testing.T, confirm bool, test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 3, netsim.Options{Seed: anySeed, Conditions: netsim.Conditions{Delay: oneWay}})
		r.configure = func(c *config.Config) { c.Near.ConfirmWrites = confirm }
		r.start()
		test(r)
	})
}

// The response takes as long as the invalidation, so a client that has it cannot read the old value anywhere. There are
// more writes than a burst allows, so the peers must have called Expedite on the writer.
func TestInvalidationLeavesBeforeTheResponse(t *testing.T) {
	t.Parallel()
	inVisibilityRig(t, false, func(r *rig) {
		for _, path := range r.writePaths() {
			for i := range 25 {
				want, began := strconv.Itoa(i), time.Now()
				path.write(r.nodes[0], want)
				if waited := time.Since(began); waited >= oneWay {
					r.t.Fatalf("%s: write %d took %v, want no wait for the peers", path.name, i, waited)
				}
				time.Sleep(oneWay)
				synctest.Wait()
				for _, n := range r.nodes {
					if got := path.read(n); got != want {
						r.t.Fatalf("%s: %s serves %q, want %q", path.name, n.name, got, want)
					}
				}
			}
		}
	})
}

func TestConfirmedWriteIsVisibleOnAllNodes(t *testing.T) {
	t.Parallel()
	inVisibilityRig(t, true, func(r *rig) {
		r.network.SetConditions(netsim.Conditions{Delay: oneWay, Jitter: 5 * oneWay, Duplicate: 0.1})
		for _, path := range r.writePaths() {
			for i := range 12 {
				want := strconv.Itoa(i)
				path.write(r.nodes[i/2%3], want)
				for _, n := range r.nodes {
					if got := path.read(n); got != want {
						r.t.Fatalf("%s: %s serves %q, want %q", path.name, n.name, got, want)
					}
				}
			}
		}
	})
}

func TestConfirmedWritesWaitOnceForAFailedPeer(t *testing.T) {
	t.Parallel()
	inVisibilityRig(t, true, func(r *rig) {
		id := r.cacheEverywhere("old")
		r.nodes[2].crash()
		began := time.Now()
		for i := range 10 {
			r.nodes[0].write(id, fmt.Sprint(i))
			if got := r.nodes[1].read(id, record.Session); got != fmt.Sprint(i) {
				r.t.Errorf("the healthy peer serves %q, want %d", got, i)
			}
		}
		if waited, limit := time.Since(began), lag+10*2*oneWay; waited > limit {
			r.t.Errorf("ten writes took %v, want at most %v", waited, limit)
		}
	})
}

// Locking a session and releasing it unchanged does not make any cache entry stale.
func TestUnchangedContentIsNotConfirmed(t *testing.T) {
	t.Parallel()
	inVisibilityRig(t, true, func(r *rig) {
		id, began := r.cacheEverywhere("v"), time.Now()
		lease, err := r.nodes[0].running().sessions.Acquire(r.t.Context(), id, locks.Options{})
		r.must(err)
		lease.Release(r.t.Context())
		if waited := time.Since(began); waited != 0 {
			r.t.Errorf("locking and unlocking took %v, want no wait for the peers", waited)
		}
	})
}

// With sticky traffic, no peer caches the records that a node writes, so their invalidations can wait for the timer.
func TestStickyWritesShareBatches(t *testing.T) {
	t.Parallel()
	inVisibilityRig(t, false, func(r *rig) {
		const writes = 250
		writer := r.nodes[0]
		id, before := writer.create(""), writer.bus().BatchesSent
		for i := range writes {
			writer.write(id, fmt.Sprint(i))
			time.Sleep(2 * time.Millisecond)
		}
		if got := writer.bus().BatchesSent - before; got > writes/5 {
			r.t.Errorf("got %d batches for %d writes in half a second, want at most %d", got, writes, writes/5)
		}
	})
}
