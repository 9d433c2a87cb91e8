package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/membership/identity"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// clone returns a site on the same network, with a fresh dump of the database. Nodes start there from now on.
func (s *site) clone() *site {
	clone := *s
	clone.db = fake.NewStore(memory.New(memory.Options{}))
	noError(s.t, s.db.Snapshot(s.t.Context(), func(key proto.Key, value []byte, expires time.Time) error {
		ttl := store.Forever
		if !expires.IsZero() {
			ttl = time.Until(expires)
		}
		clone.put(key, value, ttl)
		return nil
	}))
	return &clone
}

// follow subscribes to all events on n. The result returns the record IDs of the new events, and "" for a reset.
func follow(t *testing.T, n *Node) (received func() []string) {
	topic, err := events.ParseTopic(proto.DefaultTenant, "tenant")
	noError(t, err)
	subscriber, err := n.events.Subscribe([]events.Topic{topic}, "")
	noError(t, err)
	t.Cleanup(subscriber.Close)
	return func() (ids []string) {
		ctx, cancel := context.WithTimeout(t.Context(), cluster.MaxLag)
		defer cancel()
		for {
			event, err := subscriber.Next(ctx)
			if err != nil {
				return ids
			}
			ids = append(ids, event.Key.ID)
		}
	}
}

func putEmptyDocument(t *testing.T, n *Node, id string) {
	_, _, err := n.Documents().Put(t.Context(), id, document.Draft{}, document.Condition{})
	noError(t, err)
}

func TestCloneExchangesNoDataAndIsReported(t *testing.T) {
	// At first, the dump has the unexpired record of the original node.
	for _, age := range []time.Duration{0, 2 * time.Second, 30 * time.Second} {
		onSite(t, func(t *testing.T, s *site) {
			ctx := t.Context()
			production := s.start(nil, 1)[0]
			time.Sleep(identity.NewStoreAge + time.Second)
			nodes := []*Node{production, s.clone().start(nil, 2)[0]}
			time.Sleep(age)
			var caches []*cache.Cache[int, string]
			var received []func() []string
			for _, n := range nodes {
				load := func(context.Context, int) (string, error) { return n.Name(), nil }
				caches = append(caches, cache.New(n.Caches(), "names", load, cache.Options[int, string]{}))
				received = append(received, follow(t, n))
				noError(t, second(n.purges.Current(ctx, "t")))
			}
			for i, n := range nodes {
				for key := range 10 {
					if got, err := caches[i].Get(ctx, key); got != n.Name() {
						t.Errorf("after %v, %s has the cached value of %q, %v, want its own", age, n.Name(), got, err)
					}
				}
				putEmptyDocument(t, n, n.Name())
				noError(t, second(n.purges.Purge(ctx, "t", n.Name())))
			}
			time.Sleep(10 * time.Second)
			for i, n := range nodes {
				own, other := []string{n.Name()}, nodes[1-i].Name()
				if got := received[i](); !slices.Equal(got, own) {
					t.Errorf("after %v, %s received the events of %q, want only its own", age, own, got)
				}
				if !n.purges.Alive("t", 0, other) {
					t.Errorf("after %v, %s has applied the purge of %s", age, own, other)
				}
				if got := cluster.Ready(n.cluster); !slices.Equal(got, own) {
					t.Errorf("%s shares work with %s, want no peer", own, got)
				}
				if ready, _ := n.Ready(); !ready || !n.problems.Has(health.PeerUnregistered) {
					t.Errorf("%s has the problems %v, want it ready with peer-unregistered", own, n.problems.Now())
				}
				if !n.cluster.InSync(time.Now()) {
					t.Errorf("%s bypasses its cache, want heartbeats to continue", own)
				}
				noError(t, second(cluster.Call(ctx, n.cluster, other, storeReportMethod, struct{}{})))
				unchecked := hotKeysMethod
				unchecked.AnyMember = true // only the callee checks
				if _, err := cluster.Call(ctx, n.cluster, other, unchecked, struct{}{}); err == nil {
					t.Errorf("%s has served a call of %s, want a refusal", other, own)
				}
			}
			noError(t, nodes[1].Close())
			s.wantWhole(10*time.Second, production)
		})
	}
}

// SECURITY.md and the problem peer-unregistered say to delete the secret from a clone.
func TestCloneWithoutTheSecretStaysApart(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		production := s.start(nil, 1)[0]
		time.Sleep(identity.NewStoreAge + time.Second)
		clone := s.clone()
		noError(t, clone.db.Delete(t.Context(), secretsKey, store.Any))
		staging := clone.start(nil, 2)[0]
		time.Sleep(15 * time.Second)
		s.wantWhole(0, production)
		s.wantWhole(0, staging)
	})
}

func TestJoiningNodeLosesNothingWhileItIsVerified(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		onSite(t, func(t *testing.T, s *site) {
			first := s.start(nil, 1)[0]
			s.wantWhole(time.Second, first)
			received := follow(t, first)
			s.db.Inject(fake.Get, func(op *fake.Op) error {
				if op.Key == (proto.Key{}) { // GetMany, which looks up registrations
					time.Sleep(300 * time.Millisecond)
				}
				return op.Apply()
			})
			joining := s.start(nil, 2)[0]
			var want []string
			for i := range 3 {
				want = append(want, fmt.Sprint(i))
				putEmptyDocument(t, joining, want[i])
			}
			if leaves {
				noError(t, joining.Close())
			} else {
				noError(t, second(cluster.Call(t.Context(), joining.cluster, "n1", hotKeysMethod, struct{}{})))
			}
			got := received()
			if leaves { // a node that leaves between two reads of the index also causes a reset
				got = slices.DeleteFunc(got, func(id string) bool { return id == "" })
			}
			if !slices.Equal(got, want) {
				t.Errorf("leaves = %t: received the events of %q, want %q", leaves, got, want)
			}
		})
	}
}
