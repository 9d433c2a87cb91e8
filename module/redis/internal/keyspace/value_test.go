package keyspace

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// writeMethods are the store methods that a manager uses for writing.
const writeMethods = fake.Put | fake.Transact

// nodes is a cluster of three managers on one store.
type nodes struct {
	t     *testing.T
	store *fake.Store
	all   []*Manager
}

// publisher returns the publisher for node self, which delivers synchronously.
func (n *nodes) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		for i, m := range n.all {
			if i != self {
				m.records.Apply(proto.Sender{}, item)
			}
		}
	}}
}

func onVirtualTime(t *testing.T, test func(t *testing.T, n *nodes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &nodes{t: t, store: fake.NewStore(memory.New(memory.Options{})), all: make([]*Manager, 3)}
		for i := range n.all {
			engine := record.New(record.Options{Store: n.store, Publisher: n.publisher(i), Writer: uint64(i + 1)})
			m, err := New(Options{Records: engine, Tenant: "t", MaxBytes: 1000})
			if err != nil {
				t.Fatal(err)
			}
			n.all[i] = m
		}
		test(t, n)
		for _, m := range n.all {
			m.Close()
			m.records.Close()
		}
		if err := n.store.Close(); err != nil {
			t.Error(err)
		}
	})
}

func text(s string) *Value { return &Value{Type: StringValue, Members: [][]byte{[]byte(s)}} }

func (n *nodes) set(node int, key string, v *Value) {
	n.t.Helper()
	if err := n.all[node].Do(n.t.Context(), func(u *Txn) error { return u.Set(0, []byte(key), v) }); err != nil {
		n.t.Errorf("node %d: set %s: %v", node, key, err)
	}
}

// expect checks the value of a key on all nodes. "none" means that the key does not exist.
func (n *nodes) expect(key, want string) {
	n.t.Helper()
	for i, m := range n.all {
		v, err := m.Get(n.t.Context(), 0, []byte(key))
		got := "none"
		if v != nil {
			got = string(v.Members[0])
		}
		if err != nil || got != want {
			n.t.Errorf("node %d: %s is %s, %v, want %s", i, key, got, err, want)
		}
	}
}

func TestWriteIsImmediatelyVisibleOnAllNodes(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.expect("a", "none")
		for i := range 9 {
			n.set(i%3, "a", text(strconv.Itoa(i)))
			n.expect("a", strconv.Itoa(i))
		}
		n.set(0, "a", nil)
		n.expect("a", "none")
		n.set(1, "a", text("again"))
		n.expect("a", "again")
	})
}

// Most keys that clients write blindly are either new or cached.
func TestPutSkipsReadForNewKey(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		put := func(node int, keys ...string) {
			t.Helper()
			err := n.all[node].Do(t.Context(), func(u *Txn) error {
				for _, key := range keys {
					if err := u.Put(0, []byte(key), text(fmt.Sprint(key, node))); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}
		put(0, "a")
		before := n.store.Calls(fake.Get)
		put(0, "a", "b", "c")
		if read := n.store.Calls(fake.Get) - before; read > 0 {
			t.Errorf("got %d store reads, want 0", read)
		}
		put(1, "a", "d") // node 1 has not cached a
		n.expect("a", "a1")
		n.expect("b", "b0")
		n.expect("d", "d1")
	})
}

// The commit checks the base of a blind write, so an entry that is too old to serve is good enough.
func TestPutUsesEntryOfAnyAge(t *testing.T) {
	for _, overwritten := range []bool{false, true} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			m, name := n.all[0], []byte("a")
			n.set(0, "a", text("old"))
			time.Sleep(2 * m.records.MaxAge)
			var ahead proto.Version
			var wantReads int64
			if overwritten { // by a node with a fast clock, whose invalidation is lost
				key, v := m.keyOf(0, name), text("unseen")
				ahead, wantReads = proto.NewClock(func() time.Time { return time.Now().Add(time.Hour) }).Next(0), 1
				v.Stamp(ahead, 9)
				opts := store.PutOptions{CAS: store.Any, TTL: store.Forever}
				if _, err := n.store.Put(t.Context(), key, v.Encode(), opts); err != nil {
					t.Fatal(err)
				}
			}
			n.expect("other", "none") // revalidates the flush record
			before := n.store.Calls(fake.Get)
			if err := m.Do(t.Context(), func(u *Txn) error { return u.Put(0, name, text("new")) }); err != nil {
				t.Fatal(err)
			}
			if reads := n.store.Calls(fake.Get) - before; reads != wantReads {
				t.Errorf("overwritten = %t: %d store reads, want %d", overwritten, reads, wantReads)
			}
			n.expect("a", "new")
			if v, err := m.Get(t.Context(), 0, name); err != nil || v.Version <= ahead {
				t.Errorf("Get() = %+v, %v, want a version above %d", v, err, ahead)
			}
		})
	}
}

// Clients on all nodes transfer coins between keys while store responses are being lost. The total must be conserved.
func TestTxnIsAtomicAndAppliedOnce(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		const keys, coins = 4, 10
		for k := range keys {
			n.set(0, strconv.Itoa(k), text(strings.Repeat("x", coins)))
		}
		var calls atomic.Int64
		n.store.Inject(writeMethods, func(op *fake.Op) error {
			err := op.Apply()
			if calls.Add(1)%3 == 0 && err == nil {
				return store.ErrAmbiguous
			}
			return err
		})
		var clients sync.WaitGroup
		for c := range 9 {
			clients.Go(func() {
				for i := range 20 {
					from, to := []byte(strconv.Itoa((c+i)%keys)), []byte(strconv.Itoa((c*i+1)%keys))
					err := n.all[c%3].Do(t.Context(), func(u *Txn) error {
						a, err := u.Get(0, from)
						if err != nil || len(a.Members[0]) == 0 {
							return err
						}
						if err := u.Set(0, from, text(string(a.Members[0][1:]))); err != nil {
							return err
						}
						b, err := u.Get(0, to)
						if err != nil {
							return err
						}
						return u.Set(0, to, text(string(b.Members[0])+"x"))
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		clients.Wait()
		n.store.Inject(writeMethods, nil)
		sum := 0
		for k := range keys {
			v, err := n.all[k%3].Get(t.Context(), 0, []byte(strconv.Itoa(k)))
			if err != nil {
				t.Fatal(err)
			}
			sum += len(v.Members[0])
		}
		if sum != keys*coins {
			t.Errorf("%d coins, want %d", sum, keys*coins)
		}
	})
}

func TestExpiryHasMillisecondPrecision(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, ttl := range []time.Duration{time.Millisecond, time.Second, 400 * 24 * time.Hour} {
			v := text("x")
			v.Expires = time.Now().Add(ttl)
			n.set(0, "a", v)
			time.Sleep(ttl - time.Microsecond)
			n.expect("a", "x")
			time.Sleep(time.Microsecond)
			n.expect("a", "none")
		}
	})
}

func TestFlushEmptiesDatabaseOnAllNodes(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		names := func(node int) []string { return n.scan(node, Query{Count: 1}, nil) }
		n.set(0, "a", text("1"))
		n.set(1, "b", text("2"))
		if got := names(2); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("Scan() = %v, want [a b]", got)
		}
		if err := n.all[2].Flush(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		n.expect("a", "none")
		n.set(1, "a", text("3"))
		n.expect("a", "3")
		n.expect("b", "none")
		synctest.Wait()
		if got := names(0); !slices.Equal(got, []string{"a"}) {
			t.Errorf("Scan() after Flush = %v, want [a]", got)
		}
		records := 0
		err := store.List(t.Context(), n.store, n.all[0].key("0/"), func(proto.Key, store.Record) error {
			records++
			return nil
		})
		if err != nil || records != 1 {
			t.Errorf("the store has %d records, %v; want 1", records, err)
		}
	})
}

// Concurrent writes to a hot key are batched. Failed work has no effect and does not fail the rest of its batch.
func TestWritesToHotKeyAreBatched(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.store.Inject(fake.Put, fake.Delay(time.Millisecond))
		before, refused := n.store.Calls(writeMethods), errors.New("refused")
		var clients sync.WaitGroup
		for i := range 300 {
			clients.Go(func() {
				err := n.all[i%3].Do(t.Context(), func(u *Txn) error {
					old, err := u.Get(0, []byte("n"))
					if err != nil {
						return err
					}
					next := "x"
					if old != nil {
						next += string(old.Members[0])
					}
					if err := u.Set(0, []byte("n"), text(next)); err != nil || i%10 != 0 {
						return err
					}
					return refused
				})
				if i%10 == 0 != errors.Is(err, refused) {
					t.Errorf("client %d: Do() = %v, want only every tenth to fail", i, err)
				}
			})
		}
		clients.Wait()
		n.expect("n", strings.Repeat("x", 270))
		if writes := n.store.Calls(writeMethods) - before; writes > 200 {
			t.Errorf("got %d writes for 270 changes on 3 nodes, want at most 200", writes)
		}
	})
}

func TestIsolatedTxnRetriesWhenReadSetChanges(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.set(0, "read", text("1"))
		runs := 0
		err := n.all[1].Do(t.Context(), func(u *Txn) error {
			runs++
			v, err := u.Get(0, []byte("read"))
			if err != nil {
				return err
			}
			if runs == 1 {
				n.set(2, "read", text("2"))
			}
			u.Isolate()
			return u.Set(0, []byte("written"), v)
		})
		if err != nil || runs != 2 {
			t.Errorf("Do() ran %d times and returned %v, want 2 and nil", runs, err)
		}
		n.expect("written", "2")
	})
}

func TestOversizedValueAbortsTxn(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.set(0, "a", text("x"))
		err := n.all[0].Do(t.Context(), func(u *Txn) error {
			return errors.Join(u.Set(0, []byte("a"), nil), u.Set(0, []byte("b"), text(strings.Repeat("x", 1001))))
		})
		if !errors.Is(err, ErrTooLarge) {
			t.Error(err)
		}
		n.expect("a", "x")
	})
}

// Session libraries embed the cookie's secret in key names, and record keys appear in logs and messages.
func TestRecordIDHidesName(t *testing.T) {
	for name, prefix := range map[string]string{
		"sess:Xy12": "sess:", ":1:django.contrib.sessions.cacheabc": ":1:", "PHPREDIS_SESSION:abc": "PHPREDIS_SESSION:",
		"secret": "", "": "", "::": "", "\x00a:b": "", strings.Repeat("s", 40) + ":": "",
	} {
		id := string(recordID(nil, 3, []byte(name)))
		if !strings.HasPrefix(id, "3/"+prefix) || len(id) != len("3/"+prefix)+22 {
			t.Errorf("%q has the record %s, want the prefix %q", name, id, prefix)
		}
	}
}

func TestCacheHitDoesNotAllocate(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
	m, err := New(Options{Records: engine, Tenant: "t"})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	key := []byte("sess:abc")
	if err := m.Do(t.Context(), func(u *Txn) error { return u.Set(0, key, text("x")) }); err != nil {
		t.Fatal(err)
	}
	if allocated := testing.AllocsPerRun(100, func() {
		if v, err := m.Get(t.Context(), 0, key); v == nil || err != nil {
			t.Errorf("Get() = %v, %v; want the value", v, err)
		}
	}); allocated > 0 {
		t.Errorf("Get() made %v allocations, want 0", allocated)
	}
}

// One stale key of a pipeline makes the whole transaction conflict.
func TestRetryReadsKeysInOneBatch(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		m, names := n.all[0], []string{"a", "b", "c", "d"}
		for _, name := range names {
			n.set(0, name, text("old"))
		}
		unseen, opts := text("unseen"), store.PutOptions{CAS: store.Any, TTL: store.Forever}
		unseen.Stamp(m.records.Clock.Next(0), 9)
		if _, err := n.store.Put(t.Context(), m.keyOf(0, []byte("c")), unseen.Encode(), opts); err != nil {
			t.Fatal(err)
		}
		before := n.store.Calls(fake.Get)
		err := m.Do(t.Context(), func(u *Txn) (err error) {
			for _, name := range names {
				err = errors.Join(err, u.Put(0, []byte(name), text("new")))
			}
			return err
		})
		if reads := n.store.Calls(fake.Get) - before; err != nil || reads != 1 {
			t.Errorf("Do() = %v after %d store reads, want nil after 1", err, reads)
		}
		for _, name := range names {
			n.expect(name, "new")
		}
	})
}
