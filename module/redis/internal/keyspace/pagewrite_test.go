package keyspace

import (
	"errors"
	"testing"
	"time"

	"klatch/internal/budget"
	"klatch/internal/testkit/fake"
	"klatch/proto"
)

func copyKey(u *Txn, from, to string, move bool) error {
	v, err := u.Get(0, []byte(from))
	if err == nil && move {
		err = u.Set(0, []byte(from), nil)
	}
	if err == nil {
		err = u.Set(0, []byte(to), v)
	}
	u.Isolate()
	return err
}

func (n *nodes) mustFill(key string, count int) {
	n.t.Helper()
	if err := n.splice(0, key, 0, 0, wideItems(0, count)...); err != nil {
		n.t.Fatal(err)
	}
}

// Another client changes a key that a large write has read, during some or all of its attempts.
func TestRetriedLargeWriteLeavesNoPages(t *testing.T) {
	for _, conflicts := range []int{2, 3 * maxAheadAttempts} {
		withCollections(t, func(t *testing.T, n *nodes) {
			n.store.Inject(fake.Transact, limitTransactions)
			n.mustFill("a", 400)
			pages, attempts := len(n.storedKeys(pagePrefix)), 0
			err := n.all[0].Do(t.Context(), func(u *Txn) error {
				if _, err := u.Get(0, []byte("other")); err != nil {
					return err
				}
				if attempts++; attempts <= conflicts {
					n.set(1, "other", text(string(rune('a'+attempts))))
				}
				return copyKey(u, "a", "b", false)
			})
			want := errAheadAttempts
			if conflicts < maxAheadAttempts {
				want, pages = nil, 2*pages
			}
			if !errors.Is(err, want) {
				t.Fatalf("Do = %v after %d attempts, want %v", err, attempts, want)
			}
			time.Sleep(3 * collectDelay)
			if got := len(n.storedKeys(pagePrefix)); got != pages {
				t.Errorf("after %d conflicts, the store has %d pages, want %d", conflicts, got, pages)
			}
		})
	}
}

func TestCollectorRejectsLedgerOfUnknownDatabase(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		n.mustFill("a", 100)
		n.mustDo(0, func(u *Txn) error {
			v, _ := u.Get(0, []byte("a"))
			l, err := u.ledger(treeHeaderOf(v).tree)
			if err != nil {
				return err
			}
			l.database = MaxDatabases
			return u.setLedger(treeHeaderOf(v).tree, l)
		})
		if err := n.all[0].collect(t.Context()); !errors.Is(err, proto.ErrCorrupt) {
			t.Errorf("collect = %v, want ErrCorrupt", err)
		}
	})
}

func TestSnapshotOfPagesIsRetained(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		n.mustFill("a", 100)
		u := Txn{ctx: t.Context(), manager: n.all[1], held: new(budget.Reservation)}
		if err := u.readSnapshot(n.storedKeys(pagePrefix)); err != nil || u.Retained() < 100*2000 {
			t.Errorf("readSnapshot = %v, Retained = %d, want nil and at least %d", err, u.Retained(), 100*2000)
		}
	})
}

func TestOnlyCopiesOfTreesAreWeighed(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		n.mustFill("a", 100)
		n.mustDo(0, func(u *Txn) error {
			for _, step := range []struct {
				from, to string
				move     bool
				copies   int
			}{{"a", "b", true, 0}, {"b", "a", false, 1}, {"a", "c", true, 1}, {"c", "d", false, 2}} {
				if err := copyKey(u, step.from, step.to, step.move); err != nil {
					return err
				}
				if got := u.bytes / (100 * 2000); got != step.copies {
					t.Errorf("after %+v, the transaction weighs %d copies", step, got)
				}
			}
			return nil
		})
	})
}
