package keyspace

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

func withText(text string) *Value {
	return &Value{Type: StringValue, Members: [][]byte{[]byte(text)}, Expires: time.Now().Add(time.Hour)}
}

func (n *nodes) do(node int, work func(*Txn) error) {
	n.t.Helper()
	if err := n.all[node].Do(n.t.Context(), work); err != nil {
		n.t.Fatal(err)
	}
}

func (n *nodes) setBoth(text string) {
	n.do(0, func(u *Txn) error {
		u.MultiKey()
		return errors.Join(u.Set(0, []byte("a"), withText(text)), u.Set(0, []byte("b"), withText(text)))
	})
}

func TestMultiKeyWriteIsAtomicallyVisible(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.setBoth("1")
		var got string
		between := []string{"2", "3"}
		read := func(u *Txn) error {
			u.MultiKey()
			a, err1 := u.Get(0, []byte("a"))
			if len(between) > 0 {
				n.setBoth(between[0])
				between = between[1:]
			}
			b, err2 := u.Get(0, []byte("b"))
			got = string(a.Members[0]) + string(b.Members[0])
			return errors.Join(err1, err2)
		}
		if n.do(1, read); got != "22" { // the snapshot precedes the last write
			t.Errorf("first read = %s, want 22", got)
		}
		if n.do(1, read); got != "33" {
			t.Errorf("second read = %s, want 33", got)
		}

		time.Sleep(multiKeyAge)
		before := n.store.Calls(fake.Get)
		if n.do(1, read); n.store.Calls(fake.Get) != before {
			t.Error("read hit the store after multiKeyAge, want a cache hit")
		}
	})
}

func TestMultiKeyReadIsNotStarvedByWriters(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.setBoth("0")
		attempts, before := 0, n.store.Calls(fake.Get)
		var got string
		n.do(1, func(u *Txn) error {
			u.MultiKey()
			a, err1 := u.Get(0, []byte("a"))
			if attempts++; attempts < 100 {
				n.setBoth(strconv.Itoa(attempts))
			}
			b, err2 := u.Get(0, []byte("b"))
			got = string(a.Members[0]) + " " + string(b.Members[0])
			return errors.Join(err1, err2)
		})
		const wantReads = 4 // the flush marker, two keys, and the snapshot
		if reads := n.store.Calls(fake.Get) - before; got != "1 1" || attempts != 2 || reads != wantReads {
			t.Errorf("read %q in %d attempts and %d store reads, want %q, 2 and %d", got, attempts, reads, "1 1",
				wantReads)
		}
	})
}

func TestSnapshotTxnResendsAmbiguousCreate(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.setBoth("1")
		n.store.Inject(writeMethods, func(*fake.Op) error {
			n.store.Inject(writeMethods, nil)
			return store.ErrAmbiguous // and not applied
		})
		var snapshotKeys int
		err := n.all[1].Do(t.Context(), func(u *Txn) error {
			u.MultiKey()
			snapshotKeys = len(u.snapshot)
			a, err := u.Get(0, []byte("a"))
			return errors.Join(err, u.Set(0, []byte("new"), a))
		})
		if err != nil || snapshotKeys != 2 {
			t.Errorf("Do = %v with a snapshot of %d keys, want nil and 2", err, snapshotKeys)
		}
		n.expect("new", "1")
	})
}
