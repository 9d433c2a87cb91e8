package purge

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

const anyWrite = fake.Put | fake.Transact

// site is a set of caching nodes in front of an origin. They get no notifications and believe that they are in sync,
// even if they are partitioned, so only the store protects them.
type site struct {
	t      *testing.T
	store  *fake.Store
	nodes  []*cachingNode
	origin map[string]int
	starts uint64
}

type cachingNode struct {
	*Register
	site      *site
	mux       cluster.Mux
	partition int       // nodes see only those with the same number
	movedAt   time.Time // last call of move
	objects   map[string]cached
}

type cached struct {
	epoch   uint64
	content int
}

func newSite(t *testing.T, size int) *site {
	s := &site{
		t: t, store: fake.NewStore(memory.New(memory.Options{})), nodes: make([]*cachingNode, size),
		origin: map[string]int{},
	}
	t.Cleanup(func() { s.store.Close() })
	for i := range size {
		s.start(i, nil)
	}
	return s
}

// start starts or restarts node i. disk holds its objects, or is nil if it has no disk cache.
func (s *site) start(i int, disk map[string]cached) *cachingNode {
	s.starts++
	n := &cachingNode{site: s, objects: disk}
	if disk == nil {
		n.objects = map[string]cached{}
	}
	engine := record.New(record.Options{Store: s.store, Publisher: fake.Publisher{}, Writer: s.starts})
	s.t.Cleanup(engine.Close)
	n.Register = New(engine, Options{Peers: n, Node: fmt.Sprint("n", i), Persistent: disk != nil})
	s.t.Cleanup(n.Close)
	n.Register.Register(&n.mux)
	s.nodes[i] = n
	return n
}

func (n *cachingNode) move(partition int) { n.partition, n.movedAt = partition, time.Now() }

func (n *cachingNode) Members() (members []cluster.Member) {
	for _, peer := range n.site.nodes {
		m := cluster.Member{Name: peer.opts.Node, Incarnation: peer.engine.Writer, Alive: peer.partition == n.partition}
		if !m.Alive {
			m.FailedAt = slices.MaxFunc([]time.Time{n.movedAt, peer.movedAt}, time.Time.Compare)
		}
		members = append(members, m)
	}
	return members
}

func (n *cachingNode) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	for _, peer := range n.site.nodes {
		if peer.opts.Node == member && peer.partition == n.partition {
			return peer.mux.Serve(ctx, m.Name, body)
		}
	}
	return nil, cluster.ErrUnreachable
}

// lookup rereads the store and returns the node's valid object. On a miss, it returns the epoch for a fetch.
func (n *cachingNode) lookup(scope string) (_ cached, hit bool) {
	t := n.site.t
	t.Helper()
	n.RaiseBarrier()
	time.Sleep(time.Millisecond)
	epoch, err := n.Current(t.Context(), shop)
	if err != nil {
		t.Fatal(err)
	}
	o, ok := n.objects[scope]
	if !ok || !n.Alive(shop, o.epoch, scope) {
		return cached{epoch: epoch}, false
	}
	if want := n.site.origin[scope]; o.content != want {
		t.Fatalf("%s served content %d of %s, want %d", n.opts.Node, o.content, scope, want)
	}
	return o, true
}

// fetch begins to fill the cache, from peer if it has the object, and returns a function that finishes the fill.
func (n *cachingNode) fetch(scope string, peer *cachingNode) (finish func()) {
	o, hit := n.lookup(scope)
	if !hit {
		n.Track(shop, scope)
		if shared, ok := peer.lookup(scope); ok {
			o = cached{min(o.epoch, shared.epoch), shared.content}
		} else {
			o.content = n.site.origin[scope]
		}
	}
	return func() { n.objects[scope] = o }
}

// change updates the origin, and reports whether the purge was skipped.
func (n *cachingNode) change(scope string) (skipped bool) {
	t := n.site.t
	t.Helper()
	n.site.origin[scope]++
	if !n.MayBeCached(t.Context(), shop, scope) {
		return true
	}
	if _, err := n.Purge(t.Context(), shop, scope); err != nil {
		t.Fatal(err)
	}
	return false
}

func TestMayBeCachedNeverLeavesStaleObjects(t *testing.T) {
	skipped := 0
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			s, random := newSite(t, 3), rand.New(rand.NewPCG(seed, 0))
			disk := map[string]cached{}
			var fills []func()
			for step := range 600 {
				i, scope := random.IntN(3), page(step/4+random.IntN(30))
				switch n, dice := s.nodes[i], random.IntN(200); {
				case dice < 2:
					s.start(i, nil).move(n.partition)
				case dice < 4 && i == 0:
					s.start(i, disk)
					if dice == 2 { // the node stays down
						s.nodes[i].move(2)
					}
				case dice < 14:
					n.move(random.IntN(4) / 3)
				case dice < 24:
					time.Sleep(maxAbsence)
				case dice < 54:
					fills = append(fills, n.fetch(scope, s.nodes[random.IntN(3)]))
				case dice < 84 && len(fills) > 0:
					fills[0]()
					fills = fills[1:]
				case dice < 100:
					for scope := range n.objects {
						n.lookup(scope)
					}
				case n.change(scope):
					skipped++
				}
			}
		})
	}
	if t.Logf("%d purges skipped", skipped); skipped < 500 {
		t.Error("want at least 500")
	}
}

func TestMayBeCachedAvoidsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3)
		s.nodes[1].fetch("url:/", s.nodes[0])()
		for n := range 1000 {
			s.nodes[n%3].change(page(n))
		}
		if got := s.store.Calls(anyWrite); got != 1 {
			t.Errorf("1000 changes of unfetched pages made %d writes, want 1, which lists the holders", got)
		}
		for n := range 20 { // spills the head
			s.nodes[0].fetch(page(n), s.nodes[0])()
			if s.nodes[2].change(page(n)) {
				t.Fatalf("the purge of %s was skipped although a peer has it", page(n))
			}
		}
		s.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		if !s.nodes[0].MayBeCached(t.Context(), shop, "url:/new") {
			t.Error("MayBeCached = false without the store, want true")
		}
		s.store.Inject(fake.Get, nil)
		if _, hit := s.nodes[1].lookup("url:/"); !hit || !s.nodes[0].change("url:/new") {
			t.Errorf("hit = %t, want a hit and another skipped purge", hit)
		}
	})
}

// Changes of membership cost writes for a while, but no cached objects, unless a node returns after maxAbsence.
func TestHoldersFollowMembership(t *testing.T) {
	for name, test := range map[string]struct {
		restart bool
		absence time.Duration
		kept    bool
	}{
		"restart":         {restart: true, absence: 2 * maxAbsence, kept: true},
		"short partition": {absence: maxAbsence / 2, kept: true},
		"long partition":  {absence: 2 * maxAbsence},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, 2)
			stays := s.nodes[0]
			stays.fetch("url:/", s.nodes[1])()
			stays.change(page(0))
			s.nodes[1].move(1)
			if stays.change(page(1)) {
				t.Errorf("%s: a purge was skipped without a holder's reply", name)
			}
			time.Sleep(test.absence)
			stays.change(page(2))
			if got, want := stays.change(page(3)), test.absence > maxAbsence; got != want {
				t.Errorf("%s: skipped = %t during the absence, want %t", name, got, want)
			}
			if s.nodes[1].move(0); test.restart {
				s.start(1, nil)
			}
			s.nodes[1].lookup("url:/")
			if _, hit := stays.lookup("url:/"); hit != test.kept {
				t.Errorf("%s: hit = %t after the return, want %t", name, hit, test.kept)
			}
		})
	}
}

func TestShortAbsenceKeepsObjects(t *testing.T) {
	for name, before := range map[string]func(stays, leaves *cachingNode){
		"before the first list": func(_, _ *cachingNode) {},
		"long after another absence": func(stays, leaves *cachingNode) {
			stays.change(page(0))
			leaves.move(1)
			stays.change(page(1))
			leaves.move(0)
			time.Sleep(2 * maxAbsence)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, 2)
			stays, leaves := s.nodes[0], s.nodes[1]
			stays.fetch("url:/", leaves)()
			before(stays, leaves)
			leaves.move(1)
			stays.change(page(2))
			time.Sleep(maxAbsence / 2)
			stays.change(page(3))
			leaves.move(0)
			leaves.lookup("url:/")
			if _, hit := stays.lookup("url:/"); !hit {
				t.Errorf("a short absence %s purged the tenant", name)
			}
		})
	}
}

func TestFirstHoldersOmitLongAbsentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 2)
		s.nodes[1].move(1)
		time.Sleep(2 * maxAbsence)
		s.nodes[0].change(page(0)) // lists the holders
		if !s.nodes[0].change(page(1)) {
			t.Error("the purge was written, want it skipped")
		}
	})
}

func TestHoldersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1)
		full := proto.PurgeRecord{Epoch: 1, Holders: make([]proto.Holder, maxHolders)}
		_, err := s.store.Put(t.Context(), proto.PurgesKey(shop), full.Encode(), store.PutOptions{TTL: store.Forever})
		if err != nil {
			t.Fatal(err)
		}
		s.nodes[0].lookup("url:/")
		head, err := s.nodes[0].load(t.Context(), s.nodes[0].tenant(shop))
		if err != nil || len(head.Holders) > 0 || head.Floor <= full.Epoch {
			t.Errorf("head: %d holders, floor %d, error %v; want a full purge", len(head.Holders), head.Floor, err)
		}
	})
}

func TestPurgePacedBoundsWrites(t *testing.T) {
	for _, clients := range []int{1, 20} {
		synctest.Test(t, func(t *testing.T) {
			p := newPeers(t, 1)
			p.store.Inject(anyWrite, fake.Delay(time.Millisecond))
			const duration = 3 * time.Second
			until := time.Now().Add(duration)
			var visitors sync.WaitGroup
			for c := range clients {
				visitors.Go(func() {
					for sent := time.Now(); sent.Before(until); sent = time.Now() {
						_, err := p.registers[0].PurgePaced(t.Context(), shop, page(c))
						if took := time.Since(sent); err != nil || took > 2*paceInterval {
							t.Errorf("PurgePaced = %v after %v, want success within two intervals", err, took)
							return
						}
					}
				})
			}
			visitors.Wait()
			got, want := p.store.Calls(anyWrite), paceBurst+int64(duration/paceInterval)+3
			if t.Logf("%d clients: %d writes in %v", clients, got, duration); got > want {
				t.Errorf("want at most %d", want)
			}
		})
	}
}
