package node

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/session"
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
		created, err := nodes[0].sessions.Create(s.t.Context(), session.Draft{})
		noError(s.t, err)
		noError(s.t, second(nodes[0].sessions.Load(s.t.Context(), created.ID(), session.LoadOptions{Passive: true})))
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

func withoutReplication(c *Config) { c.Replication = config.ReplicateOff }

func TestWarmUpSparesRequestsTheStore(t *testing.T) {
	for _, tt := range []struct {
		change func(*Config)
		misses int
	}{{nil, 0}, {withoutReplication, *warmSessions}} {
		onSite(t, func(t *testing.T, s *site) {
			_, ids := s.startInUse(*warmSessions)
			s.db.Inject(fake.Get, fake.Delay(time.Millisecond))
			n, took := s.add(tt.change, 3)
			before := n.records.Stats()
			for _, id := range ids {
				noError(t, second(n.sessions.Load(t.Context(), id, session.LoadOptions{Passive: true})))
			}
			misses := int(n.records.Stats().Misses - before.Misses)
			t.Logf("ready after %s with %d records prefetched, then %d misses", took, before.Revalidated, misses)
			if misses != tt.misses {
				t.Errorf("%d of %d requests read the store, want %d", misses, len(ids), tt.misses)
			}
		})
	}
}

// The peers still cache a session that was removed without an invalidation.
func TestWarmUpTrustsOnlyTheStore(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		_, ids := s.startInUse(2)
		noError(t, s.db.Delete(t.Context(), proto.NewKey(proto.DefaultTenant, proto.KindSession, ids[0]), store.Any))
		n, _ := s.add(nil, 3)
		for i, want := range []bool{false, true} {
			if _, got := n.records.Served(proto.NewKey(proto.DefaultTenant, proto.KindSession, ids[i])); got != want {
				t.Errorf("session %d is served: %t, want %t", i, got, want)
			}
		}
	})
}

func TestWarmUpDelaysReadinessLittle(t *testing.T) {
	for name, tt := range map[string]struct {
		sessions int
		fault    func(*site)
		most     time.Duration
	}{
		"idle cluster": {0, func(*site) {}, 10 * time.Millisecond}, // one call
		"slow store": {1000, func(s *site) {
			s.db.Inject(fake.Get, fake.Delay(200*time.Millisecond))
		}, warmUpTimeout},
		"unreachable peer": {1, func(s *site) { s.network.Freeze(netsim.Addr(2)) }, 2 * warmUpPeerTimeout},
	} {
		var took []time.Duration
		for _, change := range []func(*Config){withoutReplication, nil} {
			onSite(t, func(_ *testing.T, s *site) {
				s.startInUse(tt.sessions)
				tt.fault(s)
				_, d := s.add(change, 3)
				took = append(took, d)
			})
		}
		// Readiness also waits for a periodic check, which a run may narrowly miss.
		if len(took) == 2 && took[1]-took[0] > tt.most+joinWatchInterval {
			t.Errorf("%s: ready after %s, want at most %s more than %s", name, took[1], tt.most, took[0])
		}
	}
}

func TestWarmUpSurvivesMoreKeysThanFitInAMessage(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first, _ := s.add(nil, 1)
		const documents = 4500 // over 1 MiB of keys
		for i := range documents {
			id := fmt.Sprintf("%0230d", i)
			_, _, err := first.documents.Put(t.Context(), id, document.Draft{Body: []byte("1")}, document.Condition{})
			noError(t, err)
			noError(t, second(first.documents.Get(t.Context(), id, document.ReadOptions{})))
		}
		if n, _ := s.add(nil, 2); n.records.Stats().Entries < documents*3/4 {
			t.Errorf("the new node has %+v, want most of the %d documents", n.records.Stats(), documents)
		}
	})
}
