package redis

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/document"
	"klatch/internal/record/quota"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
)

// Django creates a session with SET NX, and connect-redis sends GET and EXPIRE with every request.
func TestSessionRequestsReadFromMemoryOnAnyNode(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		all := []*member{s.start(1, serving), s.start(2, serving), s.start(3, serving)}
		s.await(all...)
		isSession := func(key proto.Key) bool { return strings.HasPrefix(key.ID, "0/sess:") }
		var clients []client
		var reads atomic.Int64
		for _, m := range all {
			m.Inject(fake.Get, func(op *fake.Op) error {
				if isSession(op.Key) || slices.ContainsFunc(op.Keys, isSession) {
					reads.Add(1)
				}
				return op.Apply()
			})
			clients = append(clients, m.connect())
		}
		clients[0].expect("SET sess:a v NX EX 86400", "OK")
		time.Sleep(cluster.MaxLag) // just after reading a missing record, a node drops replicas
		for i := range 200 {
			time.Sleep(20 * time.Millisecond)
			clients[i%3].expect("GET sess:a", "v")
			clients[i%3].expect("EXPIRE sess:a 86400", "1")
		}
		if got := reads.Load(); got != 1 {
			t.Errorf("got %d store reads, want only that of SET NX", got)
		}
	})
}

func TestFlushCoversFasterClockWhileAPeerHasFailed(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		a, failed := s.start(1, serving), s.start(3, serving)
		s.skew = chaosSkew / 2
		b := s.start(2, serving)
		s.await(a, b, failed)
		s.network.Crash(netsim.Addr(3))
		testkit.WaitFor(t, time.Minute, "the failure to be detected", func() bool {
			known := append(a.Peers().Members(), b.Peers().Members()...)
			return !slices.ContainsFunc(known, func(m cluster.Member) bool { return m.Name == "n3" && m.Alive })
		})
		time.Sleep(10 * time.Second) // until writes no longer wait for its confirmation
		slow, fast := a.connect(), b.connect()
		fast.expect("FLUSHDB", "OK")
		for range 10 { // more versions than a flush uses
			fast.expect("SET k v", "OK")
		}
		slow.expect("FLUSHDB", "OK")
		fast.expect("DEL k", "0")
	})
}

// A node that missed the flush would give its write the previous epoch, in which it counts as deleted.
func TestWriteAfterFlushSurvivesLostInvalidations(t *testing.T) {
	testkit.Exhaustive(t)
	flusher, writer := netsim.Addr(1), netsim.Addr(3)
	for name, fault := range map[string]func(*site){
		"partition": func(s *site) {
			s.network.Partition([]netip.AddrPort{flusher, netsim.Addr(2)}, []netip.AddrPort{writer})
		},
		"deaf": func(s *site) {
			s.network.Cut(flusher, writer)
			s.network.Cut(netsim.Addr(2), writer)
		},
		"mute": func(s *site) {
			s.network.Cut(writer, flusher)
			s.network.Cut(writer, netsim.Addr(2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seconds := range []time.Duration{0, 1, 3, 5, 8, 15, 40} { // before and after the failure is detected
				onSite(t, 1, func(_ *testing.T, s *site) {
					all := []*member{s.start(1, serving), s.start(2, serving), s.start(3, serving)}
					s.await(all...)
					a, b := all[0].connect(), all[2].connect()
					time.Sleep(10 * time.Second) // until the nodes trust their caches
					b.expect("SET old v", "OK")
					fault(s)
					time.Sleep(seconds * time.Second)
					b.expect("GET old", "v")
					a.expect("FLUSHDB", "OK")
					b.expect("SET new v", "OK")
					a.expect("GET new", "v")
					a.expect("EXISTS old", "0")
				})
			}
		})
	}
}

// A timeout of a confirmation, a stream or a query would take at least a second.
func TestNodesWithoutThePortDelayNothing(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		const always = "near.replication=always"
		a, b := s.start(3, serving, always), s.start(4, serving, always)
		s.await(a, b)
		writer, reader, subscriber := a.connect(), b.connect(), b.connect()
		writer.expect("SET k hot", "OK")
		reader.expect("GET k", "hot")
		program, idle := s.start(1, plain, always), s.start(2, portless, always) // both warm up from a and b
		s.await(a, b, program, idle)
		warm := s.logs.FilterMessage("warmed up the near cache").FilterField(zap.Bool("complete", true))
		if warm.Len() < 2 {
			t.Errorf("%d nodes have warmed up, want both new ones", warm.Len())
		}

		began := time.Now()
		subscriber.expect("SUBSCRIBE news", "subscribe news 1")
		writer.expect("PUBSUB NUMSUB news", "news 1")
		writer.do("PUBLISH news hello")
		if got := show(subscriber.Receive()); got != "message news hello" {
			t.Errorf("the subscriber received %q, want the message", got)
		}
		for _, value := range []string{"1", "2", "3"} {
			writer.expect("SET k "+value, "OK")
			reader.expect("GET k", value)
		}
		writer.expect("FLUSHDB", "OK")
		reader.expect("EXISTS k", "0")
		writer.expect("SET k v", "OK")
		evictAll := quota.Reclaim{Tenant: proto.DefaultTenant, Policy: quota.AllKeysLRU}
		if usage, err := idle.port.reclaim(t.Context(), evictAll); err != nil || usage[quota.Cache] == 0 {
			t.Errorf("reclaim() without a port = %v, %v, want no eviction", usage, err)
		}
		if usage, err := a.port.reclaim(t.Context(), evictAll); err != nil || usage[quota.Cache] != 0 {
			t.Errorf("reclaim() = %v, %v, want all keys evicted", usage, err)
		}
		if took := time.Since(began); took > 100*oneWay {
			t.Errorf("the commands took %v, want no wait for a timeout", took)
		}

		if _, peers := a.port.topology(); len(peers) != 1 {
			t.Errorf("Sentinel lists the peers %v, want only n4", peers)
		}
		time.Sleep(30 * time.Second)
		if got := s.logs.FilterFieldKey("problem").All(); len(got) > 0 {
			t.Errorf("problems = %v, want none", got)
		}
	})
}

func TestUsageIsMeasuredByANodeWithTheModule(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		all := []*member{s.start(1, plain), s.start(2, portless), s.start(3, serving)}
		s.await(all...)
		all[2].connect().expect("SET k v", "OK")
		time.Sleep(30 * time.Second)
		for _, m := range all {
			metrics := m.metrics()
			reports := strings.Contains(metrics, "klatch_store_usage_bytes{")
			counted := strings.Contains(metrics, `klatch_store_usage_bytes{class="redis",tenant="default"} 130`)
			if want := m.Name() == "n2"; reports != want || counted != want {
				t.Errorf("%s reports usage: %t, with the key: %t, want %t", m.Name(), reports, counted, want)
			}
		}
	})
}

func TestValuesCannotEvictAllOtherKinds(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		const documents = 40 // they need just under half of the near cache
		s.nearBytes = 1 << 20
		m := s.alone()
		value := strings.Repeat("x", 10<<10)
		for i := range documents {
			draft := document.Draft{ContentType: "text/plain", Body: []byte(value)}
			_, _, err := m.Documents().Put(t.Context(), fmt.Sprint(i), draft, document.Condition{})
			must(t, err)
		}
		c := m.connect()
		for range 8 { // makes the values more popular than the documents
			for i := range 120 {
				c.expect(fmt.Sprintf("SET k%d %s", i, value), "OK")
			}
		}

		before := m.port.host.Records.Stats()
		for i := range documents {
			_, err := m.Documents().Get(t.Context(), fmt.Sprint(i), document.ReadOptions{})
			must(t, err)
		}
		if misses := m.port.host.Records.Stats().Misses - before.Misses; misses > 0 || before.Bytes > s.nearBytes {
			t.Errorf("got %d misses with %d bytes cached, want none with at most %d", misses, before.Bytes, s.nearBytes)
		}
	})
}

func TestKeyspaceEventsCrossNodesWithoutReplication(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		const channel = "__keyevent@0__:expired"
		a := s.alone("near.replication=off")
		writer := a.connect()
		writer.expect("CONFIG SET notify-keyspace-events Ex", "OK")
		b := s.start(2, serving, "near.replication=off")
		s.await(a, b)
		subscriber := b.connect()
		subscriber.expect("SUBSCRIBE "+channel, "subscribe "+channel+" 1")
		writer.expect("PUBSUB NUMSUB "+channel, channel+" 1")
		writer.expect("SET k v EX 1", "OK")
		if got := show(subscriber.Receive()); got != "message "+channel+" k" {
			t.Errorf("the subscriber received %q, want the event for k", got)
		}
		time.Sleep(time.Second)
		subscriber.expect("PING", "pong ") // and no second event
	})
}

func TestIsolatedNodeStopsServingKeys(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		all := []*member{s.start(1, serving), s.start(2, serving), s.start(3, serving)}
		s.await(all...)
		reader := all[2].connect()
		reader.expect("SET cached v", "OK")
		time.Sleep(10 * time.Second)
		reader.expect("GET cached", "v")
		s.network.Freeze(netsim.Addr(3))
		all[2].Inject(anyMethod, fake.Fail(store.ErrUnavailable))
		time.Sleep(cluster.MaxLag)
		reader.expect("GET cached", "-TRYAGAIN")
	})
}

// records returns the contents of the site's store.
func (s *site) records() map[proto.Key][]byte {
	all := map[proto.Key][]byte{}
	must(s.t, s.store.Snapshot(s.t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
		all[key] = slices.Clone(value)
		return nil
	}))
	return all
}

func TestRollbackUndoesCachedWrites(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		a, b := s.start(1, serving), s.start(2, serving)
		s.await(a, b)
		writer, reader := a.connect(), b.connect()
		writer.expect("MSET changed old deleted old flushed old", "OK")
		before := s.records()
		time.Sleep(5 * time.Second)

		writer.expect("DEL deleted", "1")
		writer.expect("FLUSHDB", "OK")
		writer.expect("MSET changed new created new", "OK")
		expectAll := func(want map[string]string) {
			t.Helper()
			for key, value := range want {
				writer.expect("GET "+key, value)
				reader.expect("GET "+key, value)
			}
		}
		expectAll(map[string]string{"changed": "new", "created": "new", "deleted": "<nil>", "flushed": "<nil>"})

		synctest.Wait()
		for key := range s.records() {
			if before[key] == nil {
				must(t, s.store.Delete(t.Context(), key, store.Any))
			}
		}
		for key, value := range before {
			_, err := s.store.Put(t.Context(), key, value, store.PutOptions{TTL: time.Hour})
			must(t, err)
		}
		time.Sleep(cluster.MaxLag)
		expectAll(map[string]string{"changed": "old", "created": "<nil>", "deleted": "old", "flushed": "old"})
	})
}

// A write that has begun to complete a slow flush itself must not sleep through the end of that flush.
func TestWriteResumesWhenSlowFlushEnds(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		a, b := s.start(1, serving), s.start(2, serving)
		s.await(a, b)
		b.Inject(anyMethod, func(*fake.Op) error { return store.ErrUnavailable })
		flusher, flushed := a.connect(), make(chan time.Time, 1)
		go func() {
			flusher.expect("FLUSHDB", "OK")
			flushed <- time.Now()
		}()
		time.Sleep(2 * time.Second)
		a.connect().expect("SET k v", "OK")
		written := time.Now()
		if late := written.Sub(<-flushed); late.Abs() > time.Second/2 {
			t.Errorf("the write ended %v after the flush, want both to end together", late)
		}
	})
}

// These are the commands of two phpredis requests with session locking.
func TestNextLockHolderSeesTheWriteAcrossAPartition(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		a, b := s.start(1, serving), s.start(2, serving)
		s.await(a, b)
		holder, waiter := a.connect(), b.connect()
		holder.expect("SETEX cart 60 empty", "OK")
		waiter.expect("GET cart", "empty")
		holder.expect("SET cart_LOCK a NX PX 5000", "OK")
		s.network.Cut(netsim.Addr(1), netsim.Addr(2))
		s.network.Cut(netsim.Addr(2), netsim.Addr(1))
		holder.expect("SETEX cart 60 pen", "OK")
		began := time.Now()
		holder.expect("DEL cart_LOCK", "1")
		if took := time.Since(began); took > 0 {
			t.Errorf("the second write took %v, want no wait", took)
		}
		waiter.expect("SET cart_LOCK b NX PX 5000", "OK")
		waiter.expect("GET cart", "pen")
	})
}
