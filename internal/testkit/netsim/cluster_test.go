package netsim_test

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/noderecords"
	"klatch/proto"
)

// listener is a cluster.Handler that records notifications and staleness barriers.
type listener struct {
	mu       sync.Mutex // guards the fields below
	applied  map[string]int
	barriers int
}

func (l *listener) Apply(from proto.Sender, item proto.Notification) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied[from.Node+" "+item.(proto.Invalidate).Key.ID]++
}

func (l *listener) RaiseBarrier(string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.barriers++
}

func (l *listener) received(from, id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.applied[from+" "+id] > 0
}

var testKey = []byte("the key of clusters in all tests")

type member struct {
	*cluster.Cluster
	*listener
	name   string
	addr   netip.AddrPort
	record *noderecords.Record
}

func start(t testing.TB, network *netsim.Network, i int) *member {
	t.Helper()
	transport, err := network.Transport(netsim.Addr(i))
	if err != nil {
		t.Fatal(err)
	}
	m := &member{listener: &listener{applied: map[string]int{}}, name: fmt.Sprintf("n%d", i), addr: netsim.Addr(i)}
	m.Cluster, err = cluster.New(cluster.Options{
		Name:        m.name,
		Incarnation: uint64(i),
		Keys:        [][]byte{testKey},
		Transport:   transport,
		Seeds:       []string{netsim.Addr(1).String()},
	})
	if err != nil {
		t.Fatal(err)
	}
	err = m.Start(cluster.Services{Handler: m.listener, Meta: proto.NodeMeta{Release: "test"}})
	if err != nil {
		t.Fatal(err)
	}
	m.record = noderecords.Start(t, proto.Sender{Node: m.name, Incarnation: uint64(i)}, m.SetRegisteredNodes)
	return m
}

// stop closes the members and sleeps until memberlist's goroutines have exited. A probe in flight runs until its
// timeout.
func stop(members ...*member) {
	for _, m := range members {
		m.record.Stop()
		m.Close()
	}
	time.Sleep(time.Minute)
}

func (m *member) alive() int {
	n := 0
	for _, member := range m.Members() {
		if member.Alive {
			n++
		}
	}
	return n
}

func TestClusterHealsPartition(t *testing.T) {
	const seed = 1
	t.Logf("seed %d", seed)
	opts := netsim.Options{Seed: seed, Conditions: netsim.Conditions{Delay: time.Millisecond, Jitter: time.Millisecond}}
	simulate(t, opts, func(t *testing.T, network *netsim.Network) {
		members := []*member{start(t, network, 1), start(t, network, 2), start(t, network, 3)}
		defer stop(members...)
		allSee := func(n int) func() bool {
			return func() bool {
				for _, m := range members {
					if m.alive() != n {
						return false
					}
				}
				return true
			}
		}
		testkit.WaitFor(t, 30*time.Second, "all are members", allSee(3))

		for _, from := range members {
			from.Publish(proto.Invalidate{Key: proto.NewKey("t", proto.KindSession, "news"), Version: 1})
		}
		testkit.WaitFor(t, time.Second, "all notifications are delivered", func() bool {
			for _, at := range members {
				for _, from := range members {
					if at != from && !at.received(from.name, "news") {
						return false
					}
				}
			}
			return true
		})

		network.Partition([]netip.AddrPort{one}, []netip.AddrPort{two}, []netip.AddrPort{three})
		testkit.WaitFor(t, time.Minute, "all are alone", allSee(1))
		network.Heal()
		testkit.WaitFor(t, time.Minute, "all are members again", allSee(3))

		if c := network.Counts(); c.PacketsSent == 0 || c.StreamsDialled == 0 || c.PacketsLost == 0 {
			t.Errorf("Counts() = %+v, want sent and lost packets, and dials", c)
		}
	})
}

func TestClusterDetectsPartitionWithinFiveSeconds(t *testing.T) {
	opts := netsim.Options{Seed: 1, Conditions: netsim.Conditions{Delay: time.Millisecond}}
	simulate(t, opts, func(t *testing.T, network *netsim.Network) {
		members := []*member{start(t, network, 1), start(t, network, 2), start(t, network, 3)}
		defer stop(members...)
		a, cut := members[0], members[2]
		whole := func() bool {
			for _, m := range members {
				if m.alive() != 3 || !m.InSync(time.Now()) {
					return false
				}
			}
			return true
		}
		testkit.WaitFor(t, 30*time.Second, "all are members", whole)

		for range 5 {
			time.Sleep(5 * time.Second)
			network.Partition([]netip.AddrPort{one, two}, []netip.AddrPort{three})
			parted := time.Now()
			var waited []time.Duration // latency of each logout
			for time.Since(parted) < 5*time.Second {
				began := time.Now()
				logout := proto.Invalidate{Key: proto.NewKey("t", proto.KindSession, "s"), Version: 1}
				if unconfirmed := a.Confirm(t.Context(), logout); len(unconfirmed) != 1 {
					t.Errorf("unconfirmed by %v, want n3", unconfirmed)
				}
				waited = append(waited, time.Since(began))
				time.Sleep(100 * time.Millisecond)
			}
			if waited[0] > time.Second || slices.Max(waited[1:]) > 100*time.Millisecond {
				t.Errorf("log-outs waited for %v, want only the first one to wait", waited)
			}
			if a.alive() != 2 || cut.alive() != 1 {
				t.Errorf("after five seconds, n1 sees %d nodes alive, and n3 %d; want 2 and 1", a.alive(), cut.alive())
			}
			network.Heal()
			testkit.WaitFor(t, 2*time.Second, "all are members again", whole)
		}
	})
}

func TestLeaveConcurrently(t *testing.T) {
	const members = 5
	for _, leaving := range []int{1, members - 1, members} {
		opts := netsim.Options{
			Seed: uint64(leaving), Conditions: netsim.Conditions{Delay: time.Millisecond, Jitter: time.Millisecond},
		}
		simulate(t, opts, func(t *testing.T, network *netsim.Network) {
			var all []*member
			for i := range members {
				all = append(all, start(t, network, i+1))
			}
			defer stop(all...)
			testkit.WaitFor(t, 30*time.Second, "all are in sync", func() bool {
				return !slices.ContainsFunc(all, func(m *member) bool {
					return m.alive() != members || !m.InSync(time.Now())
				})
			})
			barriers := all[members-1].Stats().Barriers[cluster.BarrierNodeFailed]

			begin := time.Now()
			var left sync.WaitGroup
			for _, m := range all[:leaving] {
				left.Go(func() {
					m.record.Delete()
					if err := m.Leave(t.Context()); err != nil {
						t.Errorf("%s: Leave() = %v", m.name, err)
					}
				})
			}
			left.Wait()
			if took := time.Since(begin); took > 200*time.Millisecond {
				t.Errorf("%d of %d members left, which took %v, want at most 200ms", leaving, members, took)
			}
			for _, m := range all[leaving:] {
				testkit.WaitFor(t, time.Second, m.name+" knows who has left", func() bool {
					return len(m.Members()) == members-leaving
				})
				if now := m.Stats().Barriers[cluster.BarrierNodeFailed]; now != barriers {
					t.Errorf("%s treats a member that left as failed", m.name)
				}
			}
		})
	}
}
