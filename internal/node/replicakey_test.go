package node

import (
	"context"
	"crypto/ed25519"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/liveness"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// wantStreams waits until each node has as many streams as there are other nodes.
func (s *site) wantStreams(nodes ...*Node) {
	s.t.Helper()
	testkit.WaitFor(s.t, 10*time.Second, "the nodes have streams to each other only", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return n.cluster.Stats().Streams.Peers != len(nodes)-1
		})
	})
}

// intruder is a member that is not a node.
type intruder struct {
	*cluster.Cluster
	received atomic.Int64 // replicas
}

func (*intruder) Apply(proto.Sender, proto.Notification) {}
func (*intruder) RaiseBarrier(string)                    {}

// intrude joins n1 under the given identity. It takes the cluster secret and all else from a dump of the store.
func (s *site) intrude(dump store.Store, as proto.Sender, number int) *intruder {
	s.t.Helper()
	read := func(key proto.Key) string {
		record, err := dump.Get(s.t.Context(), key)
		noError(s.t, err)
		return string(record.Value)
	}
	stolen, err := secret.Parse(read(secretsKey))
	noError(s.t, err)
	transport, err := s.network.Transport(netsim.Addr(number))
	noError(s.t, err)
	i := new(intruder)
	i.Cluster, err = cluster.New(cluster.Options{
		Name: as.Node, Incarnation: as.Incarnation, Transport: transport,
		Seeds: []string{netsim.Addr(1).String()}, Keys: [][]byte{stolen.GossipKey()},
	})
	noError(s.t, err)
	s.t.Cleanup(func() { i.Close() })
	noError(s.t, i.Start(cluster.Services{
		Handler: i,
		Meta:    proto.NodeMeta{StoreID: read(identity.Key())},
		Channels: map[proto.Channel]cluster.ChannelHandler{
			proto.ChannelReplicas: func(proto.Sender, []byte, time.Time) { i.received.Add(1) },
		},
		PeerKey: func(ctx context.Context, peer proto.Sender) (ed25519.PublicKey, error) {
			return liveness.PublicKey(ctx, dump, nil, peer)
		},
	}))
	return i
}

// Each intruder has a complete dump of the store, which includes the cluster secret. It offers n1 a session that is not
// in the store.
func TestReplicaStreamsNeedWriteAccessToTheStore(t *testing.T) {
	for name, tt := range map[string]struct{ impersonates, writes bool }{
		"as a new node":           {},
		"as a registered node":    {impersonates: true},
		"with a key in the store": {writes: true}, // shows that the others lack nothing else
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				ctx, nodes := t.Context(), s.start(nil, 1)
				elsewhere := &site{t: t, db: fake.NewStore(memory.New(memory.Options{})), network: s.network}
				elsewhere.logger = s.logger
				created, err := elsewhere.start(nil, 9)[0].sessions.Create(ctx, sessiondb.Draft{})
				noError(t, err)
				key := proto.NewKey(proto.DefaultTenant, proto.KindSession, created.ID())
				forged, err := elsewhere.db.Get(ctx, key)
				noError(t, err)
				decoded, err := proto.DecodeSession(forged.Value)
				noError(t, err)

				as := proto.Sender{Node: "n2", Incarnation: 7}
				register := func(key []byte) {
					record := proto.NodeRecord{Incarnation: as.Incarnation, PublicKey: string(key)}
					s.put(proto.NodeKey(proto.DefaultTenant, as.Node), record.Encode(), store.Forever)
				}
				if tt.impersonates {
					register(nodes[0].cluster.PublicKey()) // any key whose private half the intruder lacks
				}
				dump := &site{t: t, db: fake.NewStore(memory.New(memory.Options{}))}
				noError(t, s.db.Snapshot(ctx, func(key proto.Key, value []byte, _ time.Time) error {
					dump.put(key, value, store.Forever)
					return nil
				}))
				i := s.intrude(dump.db, as, 2)
				if tt.writes {
					register(i.PublicKey())
				}
				time.Sleep(5 * time.Second)
				if _, member := nodes[0].cluster.Incarnation(as.Node); !member {
					t.Fatal("the intruder is not a member")
				}

				replica := proto.Replica{Key: key, CAS: 7, Version: decoded.Version, Value: forged.Value}
				i.Send(proto.ChannelReplicas, replica.Encode(), time.Now())
				noError(t, second(nodes[0].sessions.Create(ctx, sessiondb.Draft{})))
				time.Sleep(100 * time.Millisecond)
				_, err = nodes[0].sessions.Load(ctx, created.ID(), sessiondb.LoadOptions{Passive: true})
				if served, read := err == nil, i.received.Load() > 0; served != tt.writes || read != tt.writes {
					t.Errorf("forged session served: %t, replica read: %t, want %t", served, read, tt.writes)
				}
			})
		})
	}
}

func TestReplicaStreamsNeedNoStoreOnceOpen(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes := s.start(nil, 1, 2)
		s.wantWhole(2*time.Second, nodes...)
		s.wantStreams(nodes...)
		var reads atomic.Int64
		s.db.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindNode && (op.Key.ID == "n1" || op.Key.ID == "n2") {
				reads.Add(1)
			}
			return op.Apply()
		})
		if time.Sleep(10 * time.Second); reads.Load() > 0 {
			t.Errorf("%d reads of node records in steady state, want 0", reads.Load())
		}
		s.db.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		time.Sleep(20 * time.Second)
		s.wantStreams(nodes...)
	})
}

func TestPublicKeysAreAuthenticatedByTheStoreKey(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		noError(t, os.WriteFile("keys", []byte(secret.New().Encode()), 0o600))
		nodes := s.start(func(c *Config) { c.StoreKeyFile = "keys" }, 1, 2)
		s.wantStreams(nodes...)
		genuine, err := s.db.Get(t.Context(), proto.NodeKey(proto.DefaultTenant, "n2"))
		noError(t, err)
		as := proto.Sender{Node: "n3", Incarnation: nodes[1].self.Incarnation}
		plain := proto.NodeRecord{Incarnation: as.Incarnation, PublicKey: string(nodes[1].cluster.PublicKey())}
		for name, forged := range map[string][]byte{"unencrypted": plain.Encode(), "copied": genuine.Value} {
			s.put(proto.NodeKey(proto.DefaultTenant, as.Node), forged, store.Forever)
			if key, err := nodes[0].storage.peerKey(t.Context(), as); err == nil {
				t.Errorf("peerKey(%s record) = %x, want an error", name, key)
			}
		}
		if key, err := nodes[0].storage.peerKey(t.Context(), proto.Sender{Node: "n2", Incarnation: 2}); err == nil {
			t.Errorf("peerKey(another incarnation) = %x, want an error", key)
		}
	})
}

// replicaCounts is a metrics.Writer that keeps klatch_near_replicas_total.
type replicaCounts struct {
	metrics.Writer
	counts metrics.Counts
}

func (*replicaCounts) Counter(string, string, uint64, ...string)                 {}
func (*replicaCounts) Gauge(string, string, float64, ...string)                  {}
func (*replicaCounts) Seconds(string, string, time.Duration)                     {}
func (*replicaCounts) Histogram(string, string, metrics.Distribution, ...string) {}

func (r *replicaCounts) Counters(name, _, _ string, counts metrics.Counts, _ ...string) {
	if name == "klatch_near_replicas_total" {
		r.counts = counts
	}
}

func TestReplicaStatesAreCounted(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes, ids := s.startInUse(3)
		noError(t, second(nodes[1].sessions.Load(t.Context(), ids[0], sessiondb.LoadOptions{Passive: true})))
		nodes[0].cluster.Send(proto.ChannelReplicas, []byte("malformed"), time.Now())
		time.Sleep(100 * time.Millisecond)
		var got replicaCounts
		nodes[1].WriteMetrics(&got)
		want := metrics.Counts{"accepted": 3, "used": 1, "refused": 1, "withheld": 0}
		if !maps.Equal(got.counts, want) {
			t.Errorf("klatch_near_replicas_total = %v, want %v", got.counts, want)
		}
	})
}
