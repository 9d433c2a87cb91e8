package keyspace

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// withCollections is onVirtualTime without a small size limit.
func withCollections(t *testing.T, test func(t *testing.T, n *nodes)) {
	t.Helper()
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, m := range n.all {
			m.opts.MaxBytes = 16 << 20
		}
		test(t, n)
	})
}

func useCollection(u *Txn, key string, kind ValueType, use func(*Collection)) error {
	v, err := u.Get(0, []byte(key))
	if err != nil {
		return err
	}
	c := Open(u, 0, []byte(key), kind, v)
	use(&c)
	return c.Err()
}

func (n *nodes) mustDo(node int, work func(*Txn) error) {
	n.t.Helper()
	if err := n.all[node].Do(n.t.Context(), work); err != nil {
		n.t.Fatalf("node %d: %v", node, err)
	}
}

func (n *nodes) splice(node int, key string, from, to int, items ...Item) error {
	return n.all[node].Do(n.t.Context(), func(u *Txn) error {
		return useCollection(u, key, ListValue, func(c *Collection) { c.Splice(from, to, items...) })
	})
}

func (n *nodes) expectItems(node int, key string, want []Item) {
	n.t.Helper()
	var got []Item
	n.mustDo(node, func(u *Txn) error {
		return useCollection(u, key, ListValue, func(c *Collection) {
			got = slices.Collect(c.Range(0, c.Len(), false))
		})
	})
	if !sameItems(got, want) {
		n.t.Fatalf("%s has %d items, want %d other ones", key, len(got), len(want))
	}
}

func sameItems(a, b []Item) bool {
	return slices.EqualFunc(a, b, func(a, b Item) bool { return bytes.Equal(a.Key, b.Key) })
}

// wideItems returns items whose keys are so long that a few hundred make a tree of three levels.
func wideItems(first, count int) (items []Item) {
	for i := range count {
		items = append(items, Item{Key: fmt.Appendf(make([]byte, 0, 2000), "%06d", first+i)[:2000]})
	}
	return items
}

func (n *nodes) storedKeys(prefix string) (keys []proto.Key) {
	n.t.Helper()
	err := store.List(n.t.Context(), n.store, n.all[0].key(prefix), func(key proto.Key, _ store.Record) error {
		keys = append(keys, key)
		return nil
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return keys
}

// expectOnlyPagesOf runs the collector, and checks that the store then holds exactly the pages of the given keys.
func (n *nodes) expectOnlyPagesOf(names ...string) {
	n.t.Helper()
	time.Sleep(reservationTime + 2*time.Second)
	if err := n.all[2].collect(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	var want []proto.Key
	for _, name := range names {
		u := Txn{ctx: n.t.Context(), manager: n.all[0]}
		pages, err := u.listPages(u.manager.keyOf(0, []byte(name)), 0)
		if want = append(want, pages...); err != nil {
			n.t.Fatal(err)
		}
	}
	if got := n.storedKeys(pagePrefix); len(got) != len(want) || !slices.Equal(distinct(got), distinct(want)) {
		n.t.Fatalf("the store has %d pages, want the %d of %q", len(got), len(want), names)
	}
}

// limitTransactions makes the store refuse transactions as etcd does.
func limitTransactions(op *fake.Op) error {
	if len(op.Changes) > store.PortableChanges {
		return store.ErrTooLarge
	}
	return op.Apply()
}

// Transactions of several steps splice, copy, rename and roll back, and are compared with slices.
func TestCollectionMatchesModel(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		n.store.Inject(fake.Transact, limitTransactions)
		pool, names, model := wideItems(0, 1000), []string{"a", "b"}, map[string][]Item{}
		for round := range uint64(60) {
			var next map[string][]Item
			n.mustDo(int(round%3), func(u *Txn) error {
				r := rand.New(rand.NewPCG(round, 1))
				next = map[string][]Item{"a": model["a"], "b": model["b"]}
				for range 1 + r.IntN(5) {
					if err := randomStep(t, u, r, next, pool); err != nil {
						return err
					}
				}
				u.Isolate()
				return nil
			})
			model = next
			n.expectItems(int(round+1)%3, names[round%2], model[names[round%2]])
			if round%10 == 9 {
				n.expectOnlyPagesOf(names...)
			}
		}
	})
}

func randomStep(t *testing.T, u *Txn, r *rand.Rand, model map[string][]Item, pool []Item) error {
	key, other := "a", "b"
	if r.IntN(2) == 0 {
		key, other = other, key
	}
	old, action := model[key], r.IntN(12)
	if action < 2 { // COPY or RENAME
		v, err := u.Get(0, []byte(key))
		if model[other] = old; action == 1 && err == nil {
			model[key], err = nil, u.Set(0, []byte(key), nil)
		}
		return errors.Join(err, u.Set(0, []byte(other), v))
	}
	size := func() int { return r.IntN([]int{2, 10, 40, 500}[r.IntN(4)]) }
	from := r.IntN(len(old) + 1)
	to, items := min(from+size(), len(old)), pool[r.IntN(500):][:size()]
	want := slices.Concat(old[:from], items, old[to:])
	model[key] = want
	return useCollection(u, key, ListValue, func(c *Collection) {
		c.Splice(from, to, items...)
		from, to := max(from-20, 0), min(from+20, len(want))
		got := slices.Collect(c.Range(from, to, true))
		if slices.Reverse(got); c.Err() == nil && (c.Len() != len(want) || !sameItems(got, want[from:to])) {
			t.Fatalf("after Splice, Len = %d and a range has %d items, want %d and %d others",
				c.Len(), len(got), len(want), to-from)
		}
	})
}

// A node fails before or after each write of a command that does not fit in a transaction.
func TestLargeWriteIsAtomicAndLeavesNoPages(t *testing.T) {
	old, added := wideItems(0, 40), wideItems(40, 300)
	for step, done := int32(0), false; !done; step++ {
		withCollections(t, func(t *testing.T, n *nodes) {
			if err := n.splice(0, "a", 0, 0, old...); err != nil {
				t.Fatal(err)
			}
			var writes atomic.Int32
			n.store.Inject(writeMethods, func(op *fake.Op) error {
				switch at := writes.Add(1) - 1; {
				case at < step/2:
					return limitTransactions(op)
				case at == step/2 && step%2 == 1 && limitTransactions(op) == nil:
					return store.ErrAmbiguous
				}
				return store.ErrUnavailable
			})
			want, err := old, n.splice(0, "a", 10, 30, added...)
			if done = err == nil; done {
				want = slices.Concat(old[:10], added, old[30:])
			}
			n.all[0].Close()
			n.store.Inject(writeMethods, limitTransactions)
			n.expectOnlyPagesOf("a")
			n.expectItems(1, "a", want)
		})
	}
}

// A writer that is slower than its reservation must not commit a root without pages.
func TestCollectorFencesSlowWriter(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		var stalled atomic.Bool
		n.store.Inject(fake.Transact, func(op *fake.Op) error {
			err := limitTransactions(op)
			if op.Changes[0].Verb == store.Check && !stalled.Swap(true) {
				n.expectOnlyPagesOf()
			}
			return err
		})
		want := wideItems(0, 400)
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour) // outlasts the reservation
		defer cancel()
		err := n.all[0].Do(ctx, func(u *Txn) error {
			return useCollection(u, "a", ListValue, func(c *Collection) { c.Splice(0, 0, want...) })
		})
		if err != nil || !stalled.Load() {
			t.Fatalf("Do() = %v, stalled = %v, want nil, true", err, stalled.Load())
		}
		n.expectItems(1, "a", want)
	})
}

func TestCollectorDeletesPagesOfRemovedKeys(t *testing.T) {
	for name, remove := range map[string]func(*nodes){
		"delete":    func(n *nodes) { n.set(1, "a", nil) },
		"overwrite": func(n *nodes) { n.set(1, "a", text("x")) },
		"flush without listing": func(n *nodes) {
			n.all[1].Close() // stops the sweep
			if err := n.all[1].Flush(n.t.Context(), 0); err != nil {
				n.t.Fatal(err)
			}
		},
		"expiry": func(n *nodes) {
			v, _ := n.all[1].Get(n.t.Context(), 0, []byte("a"))
			v = v.Clone()
			v.Expires = time.Now().Add(time.Second)
			n.set(1, "a", v)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCollections(t, func(t *testing.T, n *nodes) {
				n.all[2].StartCollector(slices.Values([]string{"t"}), func(err error) { t.Error(err) })
				if err := n.splice(0, "a", 0, 0, wideItems(0, 100)...); err != nil {
					t.Fatal(err)
				}
				remove(n)
				time.Sleep(time.Hour)
				left := append(n.storedKeys(pagePrefix), n.storedKeys(databasePrefix(treeDatabase))...)
				if left != nil {
					t.Errorf("the store still has %v", left)
				}
			})
		})
	}
}

// Writers move items from one end of a tree to the other without pause, and no node receives invalidations.
func TestReaderSeesWholeCollectionDespiteWriters(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		all, managers := wideItems(0, 300), n.all
		if err := n.splice(0, "a", 0, 0, all...); err != nil {
			t.Fatal(err)
		}
		n.all = nil
		defer func() { n.all = managers }()
		n.store.Inject(fake.Get|writeMethods, fake.Delay(time.Millisecond))
		var stop atomic.Bool
		var writers sync.WaitGroup
		for i := range 2 {
			writers.Go(func() {
				for !stop.Load() {
					err := managers[i].Do(t.Context(), func(u *Txn) error {
						u.Writing(true)
						return useCollection(u, "a", ListValue, func(c *Collection) {
							first := slices.Collect(c.Range(0, 1, false))
							c.Splice(c.Len(), c.Len(), first...)
							c.Splice(0, 1)
						})
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		for range 4 {
			time.Sleep(20 * time.Millisecond)
			var got []Item
			err := managers[2].Do(t.Context(), func(u *Txn) error {
				return useCollection(u, "a", ListValue, func(c *Collection) {
					time.Sleep(5 * time.Millisecond)
					got = slices.Collect(c.Range(0, c.Len(), false))
				})
			})
			at := max(0, slices.IndexFunc(got, func(item Item) bool { return bytes.Equal(item.Key, all[0].Key) }))
			if err != nil || !sameItems(slices.Concat(got[at:], got[:at]), all) {
				t.Errorf("read %d items, %v, want a rotation of all %d", len(got), err, len(all))
			}
		}
		stop.Store(true)
		writers.Wait()
	})
}

func TestMissingPageIsReportedAsCorruption(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		if err := n.splice(0, "a", 0, 0, wideItems(0, 100)...); err != nil {
			t.Fatal(err)
		}
		for _, key := range n.storedKeys(pagePrefix) {
			if err := n.store.Delete(t.Context(), key, store.Any); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.splice(1, "a", 0, 1); !errors.Is(err, proto.ErrCorrupt) {
			t.Errorf("Splice = %v, want ErrCorrupt", err)
		}
		n.set(1, "a", nil)
	})
}

func TestScanSurvivesChanges(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		seen, cursor := map[string]int{}, uint64(0)
		for round := 0; round == 0 || cursor != 0; round++ {
			n.mustDo(round%3, func(u *Txn) error {
				return useCollection(u, "h", HashValue, func(c *Collection) {
					for i := range 200 {
						c.SetField(fmt.Append(nil, round, "/", i), nil)
						if round > 1 {
							c.DeleteField(fmt.Append(nil, round-1, "/", i))
						}
					}
					var items []Item
					items, cursor = c.Scan(nil, cursor, 40, func() bool { return true })
					for _, item := range items {
						seen[string(item.Key)]++
					}
				})
			})
		}
		for i := range 200 {
			if got := seen[fmt.Sprint("0/", i)]; got != 1 {
				t.Errorf("field 0/%d was returned %d times, want once", i, got)
			}
		}
	})
}

// The root and the ledger of a tree are invalidated separately.
func TestSplitWithStaleLedger(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		m, want := n.all[0], wideItems(0, 120)
		err := n.splice(0, "a", 0, 0, want[:40]...)
		n.all[1].records.Publisher = fake.Publisher{}
		err = errors.Join(err, n.splice(1, "a", 40, 40, want[40:60]...))
		m.table.Invalidate(proto.Invalidate{Key: m.keyOf(0, []byte("a")), Dead: true})
		if err := errors.Join(err, n.splice(0, "a", 60, 60, want[60:]...)); err != nil {
			t.Errorf("splice = %v, want nil", err)
		}
		n.expectItems(2, "a", want)
	})
}

// After a rename, a stale cache entry of the old key still refers to the tree.
func TestWriteToBothNamesOfRenamedTree(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		want := wideItems(0, 41)
		if err := n.splice(0, "a", 0, 0, want[1:]...); err != nil {
			t.Fatal(err)
		}
		n.all[1].records.Publisher = fake.Publisher{}
		n.mustDo(1, func(u *Txn) error {
			v, err := u.Get(0, []byte("a"))
			return errors.Join(err, u.Set(0, []byte("a"), nil), u.Set(0, []byte("b"), v))
		})
		n.mustDo(0, func(u *Txn) error {
			prepend := func(c *Collection) { c.Splice(0, 0, want[0]) }
			return errors.Join(useCollection(u, "a", ListValue, prepend), useCollection(u, "b", ListValue, prepend))
		})
		n.expectItems(2, "a", want[:1])
		n.expectItems(2, "b", want)
	})
}
