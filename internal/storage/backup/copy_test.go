package backup_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/storage/backup"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var ofStore = proto.StoreIDKey("default")

// used returns a store that already has a store ID.
func used(t *testing.T) *memory.Store {
	s := memory.New(memory.Options{})
	put(t, s, ofStore, []byte("the old store"), store.Forever)
	return s
}

func copier(from, to store.Store, said *[]string) *backup.Copier {
	return &backup.Copier{
		From: from, To: to, Read: func() {}, Say: func(text string) { *said = append(*said, text) },
	}
}

func differences(t *testing.T, from, to store.Store) (all []string) {
	t.Helper()
	if _, err := backup.Compare(t.Context(), from, to, func() {}, func(d backup.Difference) error {
		all = append(all, fmt.Sprint(d.Key.Wire(), " ", d.Kind))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestCopyPreservesValuesAndExpiry(t *testing.T) {
	from, to := openFile(t), memory.New(memory.Options{})
	session := &proto.Session{Created: time.UnixMilli(1), Lease: &proto.Lease{Token: 5, Holder: "n1"}}
	session.Stamp(7, 1)
	put(t, from, ofStore, []byte("the old store"), store.Forever)
	put(t, from, ofSession, session.Encode(), time.Hour)
	put(t, from, ofDocument, []byte("a"), store.Forever)
	put(t, from, ofUser, []byte("logged out during the copy"), store.Forever)
	put(t, from, ofNode, []byte("of no use elsewhere"), time.Hour)
	var said []string
	c := copier(from, to, &said)
	if err := c.Copy(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := get(t, to, ofSession); string(got) != string(session.Encode()) {
		t.Errorf("copied session = %q, want it unchanged", got)
	}
	if _, err := to.Get(t.Context(), ofNode); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get(node record) = %v, want ErrNotFound", err)
	}
	if id := string(get(t, to, ofStore)); !backup.Restoring(id) {
		t.Errorf("store ID before Finish = %q, want it marked as restoring", id)
	}

	put(t, from, ofDocument, []byte("b"), store.Forever)
	put(t, from, ofSession, session.Encode(), 2*time.Hour) // only the expiry changes
	if err := from.Delete(t.Context(), ofUser, store.Any); err != nil {
		t.Fatal(err)
	}
	if got := differences(t, from, to); len(got) != 3 {
		t.Errorf("differences = %q, want 3", got)
	}
	if err := c.Copy(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := differences(t, from, to); got != nil {
		t.Errorf("differences after the second copy = %q, want none", got)
	}
}

// Clients write continuously until their node exits. Every acknowledged write must reach the new store.
func TestFinishKeepsConcurrentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := used(t), memory.New(memory.Options{})
		put(t, from, ofNode, []byte("alive"), time.Hour)
		const clients = 8
		var running sync.WaitGroup
		for i := range clients {
			running.Go(func() {
				key := proto.NewKey("default", proto.KindDocument, fmt.Sprint(i))
				for n := 0; !backup.Moved(string(get(t, from, ofStore))) || n%100 != 0; n++ {
					put(t, from, key, fmt.Appendf(nil, "%d", n), store.Forever)
					put(t, from, proto.NewKey("default", proto.KindDocument, fmt.Sprint(i, "-", n)), nil, time.Minute)
					time.Sleep(time.Millisecond)
				}
			})
		}
		go func() { // the node exits some time after it sees the marker
			running.Wait()
			time.Sleep(5 * time.Second)
			put(t, from, ofUser, []byte("the last write"), store.Forever)
			if err := from.Delete(t.Context(), ofNode, store.Any); err != nil {
				t.Error(err)
			}
		}()
		var said []string
		if err := copier(from, to, &said).Finish(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := differences(t, from, to); got != nil {
			t.Errorf("differences = %q, want none", got)
		}
		if got := get(t, to, ofUser); string(got) != "the last write" {
			t.Errorf("copied record = %q, want the last write", got)
		}
		if id := string(get(t, to, ofStore)); backup.Restoring(id) || backup.Moved(id) || id == "the old store" {
			t.Errorf("new store ID = %q, want a fresh, usable one", id)
		}
		all := strings.Join(said, "\n")
		if !strings.Contains(all, "waiting until these nodes no longer use the old store: n1") {
			t.Errorf("progress output:\n%s\nwant it to wait for n1", all)
		}

		// Moving back to the old store carries over the changes made in between.
		put(t, to, ofUser, []byte("changed in the new store"), store.Forever)
		if err := copier(to, from, &said).Finish(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := get(t, from, ofUser); string(got) != "changed in the new store" {
			t.Errorf("record after moving back = %q, want the changed value", got)
		}
	})
}

func TestFinishFailureLeavesOldStoreUsable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := used(t), memory.New(memory.Options{})
		put(t, from, ofNode, []byte("never ends"), time.Hour)
		put(t, from, ofUser, []byte("a"), store.Forever)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // the operator presses Ctrl-C
		defer cancel()
		var said []string
		if err := copier(from, to, &said).Finish(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Finish = %v, want DeadlineExceeded", err)
		}
		if id := string(get(t, from, ofStore)); id != "the old store" {
			t.Errorf("old store ID = %q, want the original", id)
		}
		if err := from.Delete(t.Context(), ofNode, store.Any); err != nil {
			t.Fatal(err)
		}
		if err := copier(from, to, &said).Finish(t.Context()); err != nil {
			t.Errorf("second Finish = %v, want nil", err)
		}
	})
}

func TestCopyRetriesAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := used(t), fake.NewStore(memory.New(memory.Options{}))
		var writes atomic.Int32
		to.Inject(fake.Put, func(op *fake.Op) error {
			if writes.Add(1)%10 == 0 {
				return store.ErrAmbiguous
			}
			return op.Apply()
		})
		for i := range 55 {
			put(t, from, proto.NewKey("default", proto.KindDocument, fmt.Sprint(i)), []byte("value"), store.Forever)
		}
		var said []string
		if err := copier(from, to, &said).Copy(t.Context()); err != nil {
			t.Error(err)
		}
		if got := differences(t, from, to); got != nil {
			t.Errorf("differences = %q, want none", got)
		}
	})
}

func TestCopyRejectsInvalidStores(t *testing.T) {
	full, empty, incomplete := used(t), memory.New(memory.Options{}), memory.New(memory.Options{})
	put(t, full, ofUser, []byte("a"), store.Forever)
	put(t, incomplete, ofStore, []byte("restoring-1"), store.Forever)
	other := memory.New(memory.Options{})
	put(t, other, ofStore, []byte("another store"), store.Forever)
	left := memory.New(memory.Options{})
	put(t, left, ofStore, []byte("moved-1"), store.Forever)
	for name, c := range map[string]struct {
		from, to store.Store
		says     string
	}{
		"into a store with records":  {other, full, "not empty"},
		"again after the move":       {left, full, "the move has finished"},
		"into itself":                {full, full, "the same"},
		"from a store without nodes": {empty, other, "no node has ever used"},
		"from an incomplete store":   {incomplete, empty, "incomplete"},
	} {
		var said []string
		if err := copier(c.from, c.to, &said).Copy(t.Context()); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: Copy = %v, want an error with %q", name, err, c.says)
		}
	}
	if id := string(get(t, full, ofStore)); id != "the old store" {
		t.Errorf("store ID after a refused copy = %q, want it unchanged", id)
	}
}
