package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

// coherence counts the cache entries that nodes would serve, and those among them that are stale.
type coherence struct{ served, stale int }

// checkCoherence reads the record of each of the nodes' cache entries from the store, waits, and then inspects the
// entries. One that is older than the record has been stale for the entire wait.
func (r *rig) checkCoherence(wait time.Duration, nodes ...*machine) coherence {
	r.t.Helper()
	baseline := map[proto.Key]proto.Version{}
	for _, n := range nodes {
		for _, key := range n.running().records.Cached() {
			baseline[key] = r.storedVersion(key)
		}
	}
	time.Sleep(wait)

	var total coherence
	for _, n := range nodes {
		for key, stored := range baseline {
			served, ok := n.running().records.Served(key)
			if !ok {
				continue
			}
			total.served++
			// Documents and registers leave tombstones, so a missing one was only garbage-collected.
			deleted := stored == 0 && key.Kind == proto.KindSession
			if deleted || served < stored {
				total.stale++
			}
		}
	}
	return total
}

// storedVersion returns the content version of a record in the store, or zero if there is none.
func (r *rig) storedVersion(key proto.Key) proto.Version {
	r.t.Helper()
	stored, err := r.stored(key)
	if errors.Is(err, store.ErrNotFound) {
		return 0
	}
	r.must(err)
	if key.Kind == kindTally {
		var value tally
		r.must(json.Unmarshal(stored.Value, &value))
		return value.Version
	}
	decoded, err := proto.Decode(key, stored.Value)
	r.must(err)
	switch value := decoded.(type) {
	case *proto.Session:
		if value.End != nil && value.End.Deleted {
			return value.Version // a tombstone keeps the content version of its session
		}
		return value.Changed
	case *proto.User:
		return value.Version
	case *proto.Document:
		return value.Version
	}
	r.t.Fatalf("the coherence check does not know the type %T of %s", decoded, key)
	return 0
}

// wantCoherence checks all nodes over one second, and asserts the totals.
func (r *rig) wantCoherence(served, stale int) {
	r.t.Helper()
	if got := r.checkCoherence(time.Second, r.nodes...); got != (coherence{served, stale}) {
		r.t.Errorf("coherence check = %+v, want %d served and %d stale", got, served, stale)
	}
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
		var traffic sync.WaitGroup
		defer traffic.Wait()
		stop := make(chan struct{})
		defer close(stop)
		traffic.Go(func() {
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
		})
		for _, wait := range []time.Duration{time.Second, 10 * time.Second, 50 * time.Second} {
			if got := r.checkCoherence(wait, r.nodes...); got.stale > 0 || got.served < len(ids) {
				t.Errorf("after %s: %+v, want none stale, and at least the last writers' entries", wait, got)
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
		r.wantCoherence(12, 6) // each node also serves the tenant's epoch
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
		r.wantCoherence(12, 6)
	})
}

func TestCoherenceCheckSkipsUnservedEntries(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		id := r.cacheEverywhere("0")
		r.network.Partition(addrs(r.nodes[2]), addrs(r.nodes[:2]...))
		r.await(10*time.Second, "n3 has no trust", func() bool { return !r.nodes[2].trusts() })
		r.writeSilently(id)
		if got := r.nodes[2].running().records.Cached(); len(got) != 2 {
			t.Fatalf("n3 has cached %v, want the session and the tenant's epoch", got)
		}
		if got := r.checkCoherence(4*time.Second, r.nodes[2]); got.served != 0 {
			t.Errorf("coherence check = %+v, want none served", got)
		}
	})
}
