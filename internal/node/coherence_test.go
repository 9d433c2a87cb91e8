package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/record/coherence"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

// check runs a cluster-wide coherence check from this node and returns the totals by delay.
func (c *chaosNode) check(plan coherence.Plan) map[time.Duration]coherence.Look {
	c.rig.t.Helper()
	id, lasts, err := c.running().checker.Begin(context.Background(), plan)
	if err != nil {
		c.rig.t.Fatal(err)
	}
	time.Sleep(lasts + time.Second)
	sum := map[time.Duration]coherence.Look{}
	for _, n := range c.results(id) {
		if !n.Done || n.Error != "" {
			c.rig.t.Fatalf("result = %+v, want done without an error", n)
		}
		for _, l := range n.Looks {
			s := sum[l.After]
			sum[l.After] = coherence.Look{After: l.After, Served: s.Served + l.Served, Stale: s.Stale + l.Stale}
		}
	}
	if len(sum) == 0 || len(sum) < len(plan.After) {
		c.rig.t.Fatalf("looks = %v, want one for each delay of %+v", sum, plan)
	}
	return sum
}

// results returns a check's results. It fails the test if this node's is missing.
func (c *chaosNode) results(id string) []coherence.NodeResult {
	c.rig.t.Helper()
	running := c.running()
	all := running.checker.Results(context.Background(), id)
	name := running.self().Node
	if !slices.ContainsFunc(all, func(r coherence.NodeResult) bool { return r.Node == name }) {
		c.rig.t.Fatalf("Results() = %+v, want one for %s", all, name)
	}
	return all
}

// writeSilently writes a newer version of a session directly to the store, simulating a node that crashes before it
// publishes the invalidation.
func (r *rig) writeSilently(id string) {
	r.t.Helper()
	key := proto.NewKey("default", proto.KindSession, id)
	record, err := r.store.Get(context.Background(), key)
	if err != nil {
		r.t.Fatal(err)
	}
	session, err := proto.DecodeSession(record.Value)
	if err != nil {
		r.t.Fatal(err)
	}
	session.Stamp(session.Version+1, 99)
	session.Changed = session.Version
	if _, err := r.store.Put(context.Background(), key, session.Encode(),
		store.PutOptions{CAS: record.CAS, TTL: time.Hour}); err != nil {
		r.t.Fatal(err)
	}
}

func TestCoherenceCheckPassesUnderTraffic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		ids := make([]string, 20)
		for i := range ids {
			ids[i] = r.cacheEverywhere("0")
		}
		stop := make(chan struct{})
		defer close(stop)
		go func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
				id := ids[i%len(ids)]
				r.nodes[i%3].write(id, fmt.Sprint(i))
				for _, n := range r.nodes {
					n.read(id, record.Local)
				}
			}
		}()
		for after, look := range r.nodes[1].check(coherence.Plan{
			After: []time.Duration{time.Second, 10 * time.Second, 50 * time.Second},
		}) {
			if look.Stale > 0 || look.Served < len(ids) {
				t.Errorf("after %s: %+v, want none stale, and at least the last writers' entries", after, look)
			}
		}
	})
}

func TestCoherenceCheckFindsMissedInvalidations(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		lost, kept, deleted := r.cacheEverywhere("0"), r.cacheEverywhere("0"), r.cacheEverywhere("0")
		_ = kept
		r.writeSilently(lost)
		if err := r.store.Delete(context.Background(), proto.NewKey("default", proto.KindSession, deleted),
			store.Any); err != nil {
			t.Fatal(err)
		}
		looks := r.nodes[0].check(coherence.Plan{})
		if len(looks) != 3 {
			t.Errorf("%d looks, want 3", len(looks))
		}
		for after, look := range looks {
			if want := (coherence.Look{After: after, Served: 9, Stale: 6}); look != want {
				t.Errorf("look = %+v, want %+v", look, want)
			}
		}
	})
}

// writeDocumentSilently is like writeSilently for a document. If end is set, it writes a tombstone.
func (r *rig) writeDocumentSilently(id string, end bool) {
	r.t.Helper()
	key := proto.NewKey(proto.DefaultTenant, proto.KindDocument, id)
	record, err := r.store.Get(context.Background(), key)
	if err != nil {
		r.t.Fatal(err)
	}
	next, err := proto.DecodeDocument(record.Value)
	if err != nil {
		r.t.Fatal(err)
	}
	next.Stamp(next.Version+1, 99)
	next.Deleted = end
	if _, err := r.store.Put(context.Background(), key, next.Encode(),
		store.PutOptions{CAS: record.CAS, TTL: time.Hour}); err != nil {
		r.t.Fatal(err)
	}
}

func TestCoherenceCheckFindsStaleDocuments(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		ctx := context.Background()
		all := []string{"changed", "ended", "kept", "ended and told"}
		for _, id := range all {
			if _, _, err := r.nodes[0].running().documents.Put(ctx, id, document.Draft{},
				document.Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		if _, _, err := r.nodes[1].running().documents.Delete(ctx, "ended and told", document.Condition{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		for _, n := range r.nodes {
			for _, id := range all {
				if _, err := n.running().documents.Get(ctx, id, document.ReadOptions{}); err != nil &&
					id != "ended and told" {
					t.Fatal(err)
				}
			}
		}
		r.writeDocumentSilently("changed", false)
		r.writeDocumentSilently("ended", true)
		for after, look := range r.nodes[0].check(coherence.Plan{}) {
			if want := (coherence.Look{After: after, Served: 12, Stale: 6}); look != want {
				t.Errorf("look = %+v, want %+v", look, want)
			}
		}
	})
}

func TestCoherenceCheckSkipsUnservedEntries(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		id := r.cacheEverywhere("0")
		r.network.Partition(addrs(r.nodes[2]), addrs(r.nodes[:2]...))
		r.await(10*time.Second, "n3 has no trust", func() bool { return !r.nodes[2].trusts() })
		r.writeSilently(id)
		alone := r.nodes[2].running().checker
		id, lasts, err := alone.Begin(context.Background(), coherence.Plan{After: []time.Duration{4 * time.Second}})
		if lasts != 4*time.Second || id == "" {
			t.Fatalf("Begin() = %q, %s, %v, want an ID and 4s", id, lasts, err)
		}
		time.Sleep(5 * time.Second)
		for _, n := range r.nodes[2].results(id) {
			if n.Node == "n3" && (n.Sampled != 1 || len(n.Looks) != 1 || n.Looks[0].Served != 0) {
				t.Errorf("result = %+v, want 1 sampled and 0 served", n)
			}
		}
	})
}

func TestCoherenceCheckOfIdleClusterTakesOnePass(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		r.cacheEverywhere("0")
		checker := r.nodes[0].running().checker
		id, _, err := checker.Begin(context.Background(), coherence.Plan{})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(1500 * time.Millisecond)
		for _, n := range r.nodes[0].results(id) {
			if !n.Done || len(n.Looks) != 1 || n.Looks[0].Served != 1 {
				t.Errorf("result = %+v, want one look at one entry", n)
			}
		}
	})
}

func TestCoherenceCheckExplainsFailure(t *testing.T) {
	t.Parallel()
	inRig(t, 1, func(r *rig) {
		r.cacheEverywhere("0")
		checker := r.nodes[0].running().checker
		for _, plan := range []coherence.Plan{
			{Samples: -1}, {Samples: 1 << 30}, {After: []time.Duration{-1}}, {After: []time.Duration{time.Hour}},
			{After: make([]time.Duration, 9)},
		} {
			if _, _, err := checker.Begin(context.Background(), plan); !errors.Is(err, coherence.ErrInvalid) {
				t.Errorf("Begin(%+v) = %v, want ErrInvalid", plan, err)
			}
		}
		var failed error
		for range 5 {
			_, _, err := checker.Begin(context.Background(), coherence.Plan{})
			failed = errors.Join(failed, err)
		}
		if failed == nil {
			t.Error("five concurrent checks started, want an error")
		}
		for _, n := range r.nodes[0].results("none") {
			if !n.Done || n.Error == "" {
				t.Errorf("result of an unknown check = %+v, want an error", n)
			}
		}
	})
}

func TestCoherenceCheckRunsContinuously(t *testing.T) {
	t.Parallel()
	inRig(t, 2, func(r *rig) {
		n := r.nodes[0].running()
		always := coherence.New(coherence.Options{Records: n.records, Peers: n.cluster, Rate: 10})
		defer always.Close()
		id := r.cacheEverywhere("0")
		r.writeSilently(id)
		time.Sleep(15 * time.Second)
		if got := always.Stats()[time.Second]; got.Served != 1 || got.Stale != 1 {
			t.Errorf("Stats() = %+v, want 1 served and 1 stale", got)
		}
	})
}
