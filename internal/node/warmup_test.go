package node

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
)

var warmSessions = flag.Int("warmup.sessions", 300, "the number of active sessions in TestWarmUp…")

// startInUse starts two nodes, and lets the first serve the given number of sessions.
func (s *site) startInUse(sessions int) (nodes []*Node, ids []string) {
	s.t.Helper()
	nodes = s.start(nil, 1, 2)
	s.wantWhole(2*time.Second, nodes...)
	time.Sleep(5 * time.Second)
	for range sessions {
		created, err := nodes[0].sessions.Create(s.t.Context(), sessiondb.Draft{})
		noError(s.t, err)
		_, err = nodes[0].sessions.Load(s.t.Context(), created.ID(), sessiondb.LoadOptions{Passive: true})
		noError(s.t, err)
		ids = append(ids, created.ID())
	}
	time.Sleep(time.Second)
	return nodes, ids
}

// add starts another node, and returns how long it took to become ready.
func (s *site) add(change func(*Config), number int) (*Node, time.Duration) {
	s.t.Helper()
	began := time.Now()
	n := s.start(change, number)[0]
	awaitState(s.t, n, "ready")
	return n, time.Since(began)
}

func withoutReplication(c *Config) { c.Near.Replication = config.ReplicateOff }

func TestWarmUpSparesRequestsTheStore(t *testing.T) {
	for _, tt := range []struct {
		change func(*Config)
		misses int
	}{{nil, 0}, {withoutReplication, *warmSessions + 1}} { // and the tenant's epoch
		onSite(t, func(t *testing.T, s *site) {
			_, ids := s.startInUse(*warmSessions)
			s.db.Inject(fake.Get, fake.Delay(time.Millisecond))
			n, took := s.add(tt.change, 3)
			before := n.records.Stats()
			for _, id := range ids {
				noError(t, second(n.sessions.Load(t.Context(), id, sessiondb.LoadOptions{Passive: true})))
			}
			misses := int(n.records.Stats().Misses - before.Misses)
			t.Logf("ready after %s with %d records prefetched, then %d misses", took, before.Revalidated, misses)
			if misses != tt.misses {
				t.Errorf("%d of %d requests read the store, want %d", misses, len(ids), tt.misses)
			}
		})
	}
}

func TestJoinLeavesThePeersWarm(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes, ids := s.startInUse(*warmSessions)
		before := []record.Stats{nodes[0].records.Stats(), nodes[1].records.Stats()}
		s.add(nil, 3)
		time.Sleep(2 * time.Second)
		for i, n := range nodes {
			for _, id := range ids {
				noError(t, second(n.sessions.Load(t.Context(), id, sessiondb.LoadOptions{Passive: true})))
			}
			got := n.records.Stats()
			barriers, reread := got.Barriers-before[i].Barriers, got.Revalidated-before[i].Revalidated
			if barriers > 0 || reread > 0 {
				t.Errorf("n%d raised %d barriers and reread %d records, want none", i+1, barriers, reread)
			}
		}
	})
}

// earlyWriter is a server that writes before its node has joined the cluster.
type earlyWriter struct {
	noServers
	write func(Bus)
}

func (w earlyWriter) Init(parts *Parts) error {
	w.write(parts.Bus)
	return nil
}

// A write during startup reaches no peer. They must still learn that they have missed something.
func TestWriteBeforeJoiningRaisesTheBarrierOfPeers(t *testing.T) {
	item := proto.Invalidate{Key: proto.NewKey("t", proto.KindDocument, "k"), Version: 1}
	for name, write := range map[string]func(Bus){
		"no write": func(Bus) {},
		"Publish":  func(b Bus) { b.Publish(item) },
		"Confirm":  func(b Bus) { b.Confirm(context.Background(), item) },
	} {
		onSite(t, func(t *testing.T, s *site) {
			nodes, _ := s.startInUse(1)
			before := nodes[1].records.Stats().Barriers
			s.servers = earlyWriter{write: write}
			s.start(nil, 3)
			time.Sleep(time.Second)
			if got, want := nodes[1].records.Stats().Barriers > before, name != "no write"; got != want {
				t.Errorf("%s: the peer has raised its barrier = %t, want %t", name, got, want)
			}
		})
	}
}

func TestWarmUpToleratesAFrozenPeer(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		_, ids := s.startInUse(10)
		s.network.Freeze(netsim.Addr(2))
		n, _ := s.add(nil, 3)
		s.network.Thaw(netsim.Addr(2))
		time.Sleep(20 * time.Second)
		for i, id := range ids {
			if _, ok := n.records.Served(proto.NewKey(proto.DefaultTenant, proto.KindSession, id)); !ok {
				t.Errorf("session %d is not served from memory", i)
			}
		}
	})
}

// The peers still cache a session that was removed without an invalidation.
func TestWarmUpTrustsOnlyTheStore(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		_, ids := s.startInUse(2)
		noError(t, s.db.Delete(t.Context(), proto.NewKey(proto.DefaultTenant, proto.KindSession, ids[0]), store.Any))
		n, _ := s.add(nil, 3)
		for i, want := range []bool{false, true} {
			key := proto.NewKey(proto.DefaultTenant, proto.KindSession, ids[i])
			if _, got := n.records.Served(key); got != want {
				t.Errorf("session %d is served: %t, want %t", i, got, want)
			}
		}
	})
}

// The times are virtual, and cover only the warm-up: joining takes a random time.
func TestWarmUpDelaysReadinessLittle(t *testing.T) {
	for name, tt := range map[string]struct {
		sessions int
		fault    func(*site)
		most     time.Duration
	}{
		"idle cluster": {0, func(*site) {}, warmUpPeerTimeout / 5}, // two calls with a handshake, and no timeout
		"stalled store": {1, func(s *site) {
			s.db.Inject(fake.Get, func(op *fake.Op) error {
				if op.Key.Kind == proto.KindSession || len(op.Keys) > 0 && op.Keys[0].Kind != proto.KindNode {
					<-op.Context.Done()
					return op.Context.Err()
				}
				return op.Apply()
			})
		}, warmUpTimeout},
		"unreachable peer": {1, func(s *site) { s.network.Freeze(netsim.Addr(2)) }, 2 * warmUpPeerTimeout},
	} {
		onSite(t, func(t *testing.T, s *site) {
			s.startInUse(tt.sessions)
			tt.fault(s)
			n := s.start(nil, 3)[0]
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if !await(ctx, n.cluster.SeedsTried()) || !await(ctx, n.discovery.tried) {
				t.Fatalf("%s: the node has not joined", name)
			}
			began := time.Now()
			await(ctx, n.warm)
			if took := time.Since(began); took > tt.most {
				t.Errorf("%s: the warm-up took %s, want at most %s", name, took, tt.most)
			}
			awaitState(t, n, "ready")
		})
	}
}

func TestWarmUpSurvivesMoreKeysThanFitInAMessage(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first, _ := s.add(nil, 1)
		const documents = 4500 // over 1 MiB of keys
		for i := range documents {
			id := fmt.Sprintf("%0230d", i)
			_, _, err := first.Documents().Put(t.Context(), id, document.Draft{Body: []byte("1")}, document.Condition{})
			noError(t, err)
			noError(t, second(first.documents.Get(t.Context(), id, document.ReadOptions{})))
		}
		if n, _ := s.add(nil, 2); n.records.Stats().Entries < documents*3/4 {
			t.Errorf("the new node has %+v, want most of the %d documents", n.records.Stats(), documents)
		}
	})
}
