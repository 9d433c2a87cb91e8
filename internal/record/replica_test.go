package record

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var peer = proto.Sender{Node: "n2", Incarnation: 2}

// newReplicatedNotes returns a table that replicates all notes but those with the text "private".
func newReplicatedNotes(opts Options) *Table[*note] {
	return NewTable(New(opts), Kind[*note]{
		ID: proto.KindDocument, Decode: decodeNote,
		Replicable: func(_ proto.Key, n *note) bool { return n.Text != "private" },
	})
}

// replicaFixture is a fixture whose node has joined a cluster.
type replicaFixture struct {
	*fixture
	engine *Engine

	sentMu sync.Mutex // guards sent
	sent   []sentReplica
}

type sentReplica struct {
	proto.Replica
	began time.Time
}

func runReplicated(t *testing.T, test func(*testing.T, *replicaFixture)) {
	t.Helper()
	run(t, func(plain *fixture) {
		f, opts := &replicaFixture{fixture: plain}, plain.cache.engine.Options
		plain.cache.engine.Close()
		opts.MaxBytes = 1 << 20
		opts.Replicate = func(r proto.Replica, began time.Time) {
			f.sentMu.Lock()
			defer f.sentMu.Unlock()
			f.sent = append(f.sent, sentReplica{r, began})
		}
		f.cache = newReplicatedNotes(opts)
		f.engine = f.cache.engine
		f.engine.RaiseBarrier()
		time.Sleep(time.Millisecond)
		test(f.t, f)
	})
}

// takeSent returns the replicas that were sent since the last call.
func (f *replicaFixture) takeSent() (sent []sentReplica) {
	f.sentMu.Lock()
	defer f.sentMu.Unlock()
	sent, f.sent = f.sent, nil
	return sent
}

// peerWrite commits a note as a peer would, and returns the function that delivers its replica.
func (f *replicaFixture) peerWrite(n *note) (deliver func()) {
	time.Sleep(time.Millisecond)
	began := time.Now()
	r := proto.Replica{Key: f.key, CAS: uint64(f.storeWrite(n)), Version: n.Version, Value: n.encode()}
	time.Sleep(time.Millisecond)
	return func() { f.engine.ApplyReplica(peer, r, began) }
}

func TestReplicaServesReadsAndWrites(t *testing.T) {
	for _, order := range []string{"r", "ri", "ir", "rir"} { // of the replica and its own invalidation
		runReplicated(t, func(t *testing.T, f *replicaFixture) {
			deliver := f.peerWrite(at(2, "two"))
			for _, message := range order {
				if message == 'r' {
					deliver()
				} else {
					f.engine.Apply(peer, proto.Invalidate{Key: f.key, Version: 2})
				}
			}
			if content, _ := f.engine.Served(f.key); content != 2 || f.engine.Stats().ReplicasUsed != 0 {
				t.Errorf("%s: Served = %d with %+v, want 2 and no use", order, content, f.engine.Stats())
			}
			f.expect(order, f.get(Want{After: 2}), "two")
			_, err := f.cache.Update(t.Context(), f.key, func(*note) (*Write[*note], error) {
				return new(at(3, "three").write(f.key, 0)), nil
			})
			if err != nil {
				t.Fatal(err)
			}
			f.expectReads(0)
		})
	}
}

func TestReplicaIsServedOnlyWhereAFillWouldBe(t *testing.T) {
	for name, then := range map[string]func(*replicaFixture){
		"out of sync": func(f *replicaFixture) { f.outOfSync.Store(true) },
		"barrier":     func(f *replicaFixture) { f.engine.RaiseBarrier() },
		"reset":       func(f *replicaFixture) { f.engine.Reset() },
		"max age":     func(f *replicaFixture) { time.Sleep(f.engine.MaxAge) },
		"deletion":    func(f *replicaFixture) { f.engine.Apply(peer, proto.Invalidate{Key: f.key, Dead: true}) },
	} {
		for _, late := range []bool{false, true} {
			runReplicated(t, func(t *testing.T, f *replicaFixture) {
				deliver := f.peerWrite(at(2, "two"))
				if !late {
					deliver()
				}
				then(f)
				if late {
					deliver()
				}
				if f.cache.Usable(f.key, time.Now()) {
					t.Errorf("%s, late replica %t: the entry is usable, want a store read", name, late)
				}
			})
		}
	}
}

func TestReplicaIsDroppedSilentlyIfCorrupt(t *testing.T) {
	for name, r := range map[string]proto.Replica{
		"undecodable":   {CAS: 7, Version: 1, Value: []byte("{")},
		"wrong version": {CAS: 7, Version: 1, Value: at(9, "nine").encode()},
		"no CAS":        {CAS: uint64(store.Any), Version: 1, Value: at(1, "forged").encode()},
		"absent":        {CAS: uint64(store.Absent), Version: 1, Value: at(1, "forged").encode()},
	} {
		runReplicated(t, func(t *testing.T, f *replicaFixture) {
			r.Key = f.key
			f.engine.ApplyReplica(peer, r, time.Now())
			f.expect(name, f.get(Want{}), "one")
			if writes := f.store.Calls(fake.Put | fake.Transact); writes != 0 {
				t.Errorf("%s: %d store writes, want no quarantine", name, writes)
			}
		})
	}
}

func TestReplicateSendsOnlyAcknowledgedWrites(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		fault fake.Fault
		want  int
	}{
		"acknowledged": {"two", fake.Delay(time.Second), 1},
		"ambiguous":    {"two", fake.FailAfter(store.ErrAmbiguous), 0},
		"conflict":     {"two", fake.Fail(store.ErrConflict), 0},
		"large":        {strings.Repeat("x", maxReplicaBytes), nil, 0},
		"excluded":     {"private", nil, 0},
	} {
		for _, inTxn := range []bool{false, true} {
			runReplicated(t, func(t *testing.T, f *replicaFixture) {
				f.store.Inject(fake.Put|fake.Transact, c.fault)
				began, w := time.Now(), at(2, c.text).write(f.key, store.Any)
				if inTxn {
					tx := Txn{engine: f.engine, writes: []anyWrite{&Staged[*note]{Write: w, table: f.cache}}}
					_ = tx.send(t.Context(), []store.Change{tx.writes[0].change()}, nil)
				} else {
					_, _ = f.cache.Put(t.Context(), w)
				}
				stored, err := f.store.Get(t.Context(), f.key)
				sent := f.takeSent()
				if err != nil || len(sent) != c.want {
					t.Fatalf("%s, transaction %t: %d replicas, %v, want %d", name, inTxn, len(sent), err, c.want)
				}
				for _, r := range sent {
					if r.CAS != uint64(stored.CAS) || string(r.Value) != string(stored.Value) || !r.began.Equal(began) {
						t.Errorf("transaction %t: sent %+v, want %+v from %s", inTxn, r, stored, began)
					}
				}
			})
		}
	}
}

func TestReplicationCostsNothingWithoutPeers(t *testing.T) {
	backing := memory.New(memory.Options{})
	defer backing.Close()
	cache := newReplicatedNotes(Options{
		Store: backing, Publisher: fake.Publisher{},
		Replicate: func(proto.Replica, time.Time) { t.Error("a node that has no peer sent a replica") },
	})
	defer cache.engine.Close()
	key := proto.NewKey("t", proto.KindDocument, "k")
	if _, err := cache.Put(t.Context(), at(1, "one").write(key, store.Any)); err != nil {
		t.Fatal(err)
	}
	cache.engine.Reset()
	cache.engine.ApplyReplica(peer, proto.Replica{Key: key, CAS: 7, Version: 2, Value: at(2, "").encode()}, time.Now())
	if _, ok := cache.Peek(key); ok || cache.fills.shard(key).marks != nil {
		t.Errorf("replica accepted: %t; want neither replicas nor marks before the first barrier", ok)
	}
}

func TestReplicasDoNotEvictHotEntries(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		const hot, rounds = 400, 20 // the budget holds about 800 entries
		text := strings.Repeat("x", 1000)
		value, encoded := at(1, text), at(1, text).encode()
		key := func(i int) proto.Key { return proto.NewKey("t", proto.KindDocument, fmt.Sprint(i)) }
		for i := range hot {
			if _, err := f.cache.Put(t.Context(), value.write(key(i), store.Any)); err != nil {
				t.Fatal(err)
			}
		}
		for round := range rounds {
			time.Sleep(time.Millisecond)
			for i := range 3 * hot {
				if _, err := f.cache.Get(t.Context(), key(i%hot), Want{}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Microsecond)
				r := proto.Replica{Key: key(hot + 3*hot*round + i), CAS: 7, Version: 1, Value: encoded}
				f.engine.ApplyReplica(peer, r, time.Now())
				f.engine.memory.common.(*otterCache).CleanUp()
			}
		}
		stats := f.engine.Stats()
		t.Logf("%d hits, %d misses", stats.Hits, stats.Misses)
		if stats.Misses > stats.Hits/20 || stats.Bytes > f.engine.MaxBytes || stats.ReplicasAccepted < 3*hot*rounds {
			t.Errorf("got %+v, want all replicas accepted within the budget, and few misses", stats)
		}
	})
}

func TestAccountFollowsTheUseOfReplicas(t *testing.T) {
	const writes = 2000 // per second
	for _, c := range []struct {
		peers       int64
		usesPerSend float64
		min, max    int // replicas in the last second
	}{
		{2, 1.5, writes, writes},
		{7, 3, writes, writes},
		{2, 0, 1, allowance/2 + 1},
		{200, 4, 0, 10},
	} {
		var l ledger
		a := account{"shop", proto.KindSession}
		simulate := func(usesPerSend float64) (sent int) {
			for range 30 {
				sent = 0
				for range writes {
					if l.spend(a, 100, c.peers) {
						sent++
					}
				}
				l.credit([]replicaUses{{a, uint32(usesPerSend * float64(sent))}})
				l.settle(nil)
			}
			return sent
		}
		simulate(0) // the policy must recover from any past
		if sent := simulate(c.usesPerSend); sent < c.min || sent > c.max {
			t.Errorf("%+v: %d of %d writes are replicated", c, sent, writes)
		}
	}
}

func TestAccountIsCreditedByReports(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.peerWrite(at(2, "never used"))()
		f.peerWrite(at(3, "used twice"))()
		f.get(Want{})
		f.get(Want{})
		report := f.engine.ledger.settle([]string{peer.Node})[peer.Node]
		if len(report) != 1 || report[0].Account.Kind != proto.KindDocument || report[0].Count != 1 {
			t.Fatalf("report = %v, want one use", report)
		}

		f.engine.ledger.spend(report[0].Account, 1, maxDebt)
		sends := func() int {
			if err := f.put(at(4, "four"), store.Any); err != nil {
				t.Fatal(err)
			}
			return len(f.takeSent())
		}
		inDebt := sends()
		f.engine.ReplicateAlways = true
		always := sends()
		f.engine.ReplicateAlways = false
		_, _ = f.engine.serveUses(t.Context(), report)
		if reported := sends(); inDebt != 0 || always != 1 || reported != 1 {
			t.Errorf("replicas: %d in debt, %d if always, %d after a report; want 0, 1, 1", inDebt, always, reported)
		}
	})
}

func TestRevalidationFindsUnannouncedChanges(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		runReplicated(t, func(t *testing.T, f *replicaFixture) {
			f.engine.reads.Go(f.engine.sweepUntilClosed)
			f.get(Want{})
			f.get(Want{})
			want := proto.Version(2)
			if f.storeWrite(at(want, "two")); deleted {
				want = 0
				if err := f.store.Delete(t.Context(), f.key, store.Any); err != nil {
					t.Fatal(err)
				}
			}
			f.engine.RaiseBarrier()
			time.Sleep(time.Second)
			if got, _ := f.engine.Served(f.key); got != want {
				t.Errorf("deleted %t: version %d is served, want %d", deleted, got, want)
			}
		})
	}
}

func TestRevalidationIsLeftToThePeerThatComesFirst(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.engine.reads.Go(f.engine.sweepUntilClosed)
		f.get(Want{})
		before, _ := f.cache.Hit(f.key, time.Now())
		time.Sleep(f.engine.MaxAge * 3 / 4)
		r := proto.Replica{Key: f.key, CAS: uint64(before.CAS), Version: 1, Value: before.Value.encode()}
		f.engine.ApplyReplica(peer, r, time.Now())
		time.Sleep(f.engine.MaxAge * 3 / 4)
		if after, ok := f.cache.Hit(f.key, time.Now()); !ok || after.Value != before.Value {
			t.Errorf("Hit = %v, %t, want the value that was already decoded", after, ok)
		}
		f.expectReads(1)

		time.Sleep(10 * f.engine.MaxAge)
		f.takeSent()
		if f.get(Want{}); len(f.takeSent()) != 1 {
			t.Error("the read of an entry that had reached its maximum age was not shared")
		}
	})
}

func TestRevalidationFollowsABarrier(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.engine.reads.Go(f.engine.sweepUntilClosed)
		time.Sleep(f.engine.MaxAge)
		f.peerWrite(at(2, "two"))()
		f.outOfSync.Store(true)
		f.engine.RaiseBarrier()
		time.Sleep(time.Second)
		f.expectReads(0)
		f.outOfSync.Store(false)
		time.Sleep(time.Second)
		if got, _ := f.engine.Served(f.key); got != 2 {
			t.Errorf("version %d is served after a barrier, want 2", got)
		}
		for i := range 10 { // an entry that stays unused survives one more barrier
			f.engine.RaiseBarrier()
			time.Sleep(10 * time.Second)
			if _, ok := f.engine.Served(f.key); ok != (i == 0) {
				t.Errorf("served after barrier %d: %t, want %t", i+2, ok, !ok)
			}
		}
		f.expectReads(2)
	})
}

func TestPrefetchYieldsToAFailingOrSlowStore(t *testing.T) {
	keys := make([]proto.Key, 10*store.PortableChanges)
	for i := range keys {
		keys[i] = proto.NewKey("t", proto.KindDocument, fmt.Sprint(i))
	}
	for _, fault := range []fake.Fault{fake.Fail(store.ErrUnavailable), fake.Delay(2 * slowBatch)} {
		runReplicated(t, func(t *testing.T, f *replicaFixture) {
			f.store.Inject(fake.Get, fault)
			if err := f.engine.Prefetch(t.Context(), keys); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("Prefetch = %v, want ErrUnavailable", err)
			}
			f.expectReads(1)
		})
	}
}

func TestPrefetchBoundsTheBytesRead(t *testing.T) {
	for _, tt := range []struct {
		size     int
		maxBytes uint64
		batches  int
	}{
		{maxRevalidatedBytes / 2, 1 << 20, 1},
		{maxRevalidatedBytes, 1 << 30, 2}, // oversized, once encoded
	} {
		run(t, func(f *fixture) {
			notes := newNotes(Options{Store: f.store, Publisher: fake.Publisher{}, MaxBytes: tt.maxBytes})
			defer notes.engine.Close()
			keys := make([]proto.Key, 3*store.PortableChanges)
			for i := range keys {
				keys[i] = proto.NewKey("t", proto.KindDocument, fmt.Sprint(i))
				f.key = keys[i]
				f.storeWrite(at(1, strings.Repeat("x", tt.size)))
			}
			if err := notes.engine.Prefetch(f.t.Context(), keys); !errors.Is(err, errTooMuch) {
				f.t.Errorf("Prefetch of records of %d bytes = %v, want %v", tt.size, err, errTooMuch)
			}
			f.expectReads(tt.batches)
			if _, ok := notes.engine.Served(keys[0]); ok && tt.size >= maxRevalidatedBytes {
				f.t.Error("an oversized record was cached")
			}
		})
	}
}

const kindBulk proto.Kind = 'b'

func init() { proto.Register(kindBulk, proto.KindInfo{Name: "bulk", Partition: proto.BulkPartition}) }

func TestCollectGivesEachPartitionItsTurn(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		for kind, entries := range map[proto.Kind]int{proto.KindDocument: 100, kindBulk: 3} {
			for i := range entries {
				keep(f.engine, proto.NewKey("t", kind, fmt.Sprint(i)), &Entry[*note]{Value: at(1, "")})
			}
		}
		got := map[proto.Kind]int{}
		for _, key := range f.engine.collect(10, func(*slot) bool { return true }) {
			got[key.Kind]++
		}
		if got[proto.KindDocument] != 7 || got[kindBulk] != 3 {
			t.Errorf("collected %v keys by kind, want 7 and 3", got)
		}
	})
}

func TestPrefetchWarmsANewNode(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.peerWrite(at(2, "two"))()
		f.engine.RaiseBarrier() // the new node joins
		newcomer := newNotes(Options{Store: f.store, Publisher: fake.Publisher{}})
		defer newcomer.engine.Close()
		keys := append(f.engine.Hottest(), f.key, proto.NewKey("t", '?', "unknown kind"))
		for range 2 {
			if err := newcomer.engine.Prefetch(t.Context(), keys); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := newcomer.engine.Served(f.key); got != 2 || len(keys) != 3 {
			t.Errorf("version %d is served after prefetching %v, want 2", got, keys)
		}
		f.expectReads(1)
	})
}

func TestResetDropsAReplicaDuringItsFirstUse(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.peerWrite(at(2, "lost"))()
		f.cache.kind.Decode = func(key proto.Key, data []byte) (*note, error) {
			f.engine.tables.Clear() // as if Reset had passed the key's lock just before the use took it
			f.engine.Reset()
			return decodeNote(key, data)
		}
		f.cache.Peek(f.key)
		if entry, ok := f.cache.Inspect(f.key); ok {
			t.Errorf("%+v is cached after a reset, want nothing", entry.Value)
		}
	})
}

func TestReplicaIsDecodedOnce(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.peerWrite(at(2, "two"))()
		var hits atomic.Int32
		for range 8 {
			go func() {
				if _, ok := f.cache.Hit(f.key, time.Now()); ok {
					hits.Add(1)
				}
			}()
		}
		synctest.Wait()
		if uses := f.engine.Stats().ReplicasUsed; hits.Load() != 8 || uses != 1 {
			t.Errorf("%d hits and %d uses, want 8 and 1", hits.Load(), uses)
		}
	})
}

func TestUnusedReplicasOfOneTenantDoNotAffectAnother(t *testing.T) {
	runReplicated(t, func(t *testing.T, f *replicaFixture) {
		f.engine.peers.Store(maxDebt) // one replica exhausts an account
		for i, step := range []struct {
			tenant string
			want   int
		}{{"noisy", 1}, {"noisy", 0}, {"quiet", 1}} {
			f.cache.replicate(proto.NewKey(step.tenant, proto.KindDocument, "a"), &Entry[*note]{Value: at(1, "a")}, nil)
			if got := len(f.takeSent()); got != step.want {
				t.Errorf("write %d, by %s, sent %d replicas, want %d", i, step.tenant, got, step.want)
			}
		}
	})
}
