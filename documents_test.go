package klatch_test

import (
	"errors"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch"
)

func TestDocumentsUpdateLosesNoWrites(t *testing.T) {
	documents := open(t, klatch.Config{Store: "memory:"}).Documents()
	var writers sync.WaitGroup
	for range 20 {
		writers.Go(func() {
			if err := documents.Update(t.Context(), "list", func(d *klatch.Document) error {
				d.Body = append(d.Body, 'x')
				return nil
			}); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	read, err := documents.Get(t.Context(), "list")
	if err != nil || len(read.Body) != 20 {
		t.Fatalf("Get() = %+v, %v, want 20 bytes", read, err)
	}
	old := *read
	read.Expires = time.Now().Add(time.Hour)
	if err := documents.Put(t.Context(), "list", read); err != nil {
		t.Error(err)
	}
	if err := documents.Put(t.Context(), "list", &old); !errors.Is(err, klatch.ErrConflict) {
		t.Errorf("Put(stale version) = %v, want ErrConflict", err)
	}
	if err := documents.Put(t.Context(), "list", &klatch.Document{}); !errors.Is(err, klatch.ErrConflict) {
		t.Errorf("Put(version 0) over an existing document = %v, want ErrConflict", err)
	}
	for range 2 {
		if err := documents.Delete(t.Context(), "list"); err != nil {
			t.Error(err)
		}
	}
	if _, err := documents.Get(t.Context(), "list"); !errors.Is(err, klatch.ErrNotFound) {
		t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
	}
}

func TestDocumentsTransactIsAtomic(t *testing.T) {
	documents := open(t, klatch.Config{Store: "memory:"}).Documents()
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		if err := documents.Put(t.Context(), id, &klatch.Document{Body: make([]byte, 20)}); err != nil {
			t.Fatal(err)
		}
	}
	var writers sync.WaitGroup
	for i := range 30 {
		writers.Go(func() {
			err := documents.Transact(t.Context(), func(tx *klatch.Tx) error {
				from, err := tx.Get(ids[i%3])
				if err != nil {
					return err
				}
				to, err := tx.Get(ids[(i+1)%3])
				if err != nil {
					return err
				}
				tx.Put(ids[i%3], &klatch.Document{Body: from.Body[1:]})
				tx.Put(ids[(i+1)%3], &klatch.Document{Body: append(to.Body, 0)})
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()

	sum, refused := 0, errors.New("refused")
	count := func(tx *klatch.Tx) error {
		sum = 0
		for _, id := range ids {
			doc, err := tx.Get(id)
			if err != nil {
				return err
			}
			sum += len(doc.Body)
			tx.Delete(id)
		}
		return refused
	}
	if err := documents.Transact(t.Context(), count); !errors.Is(err, refused) || sum != 60 {
		t.Errorf("the sum is %d, want 60; %v", sum, err)
	}
	err := documents.Transact(t.Context(), func(tx *klatch.Tx) error {
		if none, err := tx.Get("none"); err != nil || none.Version != 0 {
			t.Errorf("Get(missing) = %+v, %v, want version 0", none, err)
		}
		tx.Delete("a")
		if deleted, err := tx.Get("a"); err != nil || deleted.Version != 0 {
			t.Errorf("Get(deleted) = %+v, %v, want version 0", deleted, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for id, want := range map[string]error{"a": klatch.ErrNotFound, "b": nil, "none": klatch.ErrNotFound} {
		if _, err := documents.Get(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("Get(%q) = %v, want %v", id, err, want)
		}
	}
}

func TestOnceIsIdempotent(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	add := func(tx *klatch.Tx) error {
		doc, err := tx.Get("n")
		if err == nil {
			tx.Put("n", &klatch.Document{Body: append(doc.Body, 'x')})
		}
		return err
	}
	refused := errors.New("refused")
	if err := node.Once(t.Context(), "1", func(*klatch.Tx) error { return refused }); !errors.Is(err, refused) {
		t.Error(err)
	}
	var clients sync.WaitGroup
	for i := range 12 {
		clients.Go(func() {
			if err := node.Once(t.Context(), strconv.Itoa(i%3), add); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	if doc, err := node.Documents().Get(t.Context(), "n"); err != nil || string(doc.Body) != "xxx" {
		t.Errorf("Get() = %s, %v, want xxx", doc.Body, err)
	}
}

func TestOnceIsIdempotentAcrossNodes(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	nodes := []*klatch.Node{open(t, klatch.Config{Store: store}), open(t, klatch.Config{Store: store})}
	add := func(tx *klatch.Tx) error {
		count, err := tx.Get("count")
		if err != nil {
			return err
		}
		tx.Put("count", &klatch.Document{Body: append(count.Body, 'x')})
		return nil
	}
	refused := errors.New("refused")
	if err := nodes[0].Once(t.Context(), "op", func(tx *klatch.Tx) error {
		return errors.Join(add(tx), refused)
	}); !errors.Is(err, refused) {
		t.Errorf("Once() = %v, want the error of the change", err)
	}
	var callers sync.WaitGroup
	for i := range 20 {
		callers.Go(func() {
			if err := nodes[i%2].Once(t.Context(), "op", add); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	notCalled := func(*klatch.Tx) error { t.Error("change was called, want no call"); return nil }
	if err := nodes[1].Once(t.Context(), "op", notCalled); err != nil {
		t.Error(err)
	}
	var count []byte
	err := nodes[0].Documents().Transact(t.Context(), func(tx *klatch.Tx) error {
		newest, err := tx.Get("count")
		count = newest.Body
		return err
	})
	if err != nil || string(count) != "x" {
		t.Errorf("count = %s, %v, want x", count, err)
	}
	for _, key := range []string{"", strings.Repeat("k", 1025)} {
		if err := nodes[0].Once(t.Context(), key, notCalled); err == nil {
			t.Errorf("Once() with a key of %d bytes succeeded, want an error", len(key))
		}
	}
}

func writeFlag(t testing.TB, node *klatch.Node, value int) {
	t.Helper()
	err := node.Documents().Update(t.Context(), "flag", func(d *klatch.Document) error {
		d.Body = strconv.AppendInt(nil, int64(value), 10)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// readFlag reads the flag on each node often enough to acquire a read lease.
func readFlag(t testing.TB, all []*klatch.Node, want int) {
	t.Helper()
	for _, node := range all {
		for range 300 {
			if d, err := node.Documents().GetLatest(t.Context(), "flag"); err != nil ||
				string(d.Body) != strconv.Itoa(want) {
				t.Fatalf("GetLatest() = %+v, %v, want %d", d, err, want)
			}
		}
	}
}

func TestGetLatestSeesWritesOnEveryNode(t *testing.T) {
	t.Parallel()
	all := nodes(t, 3)
	for i := range 9 {
		writeFlag(t, all[i%len(all)], i)
		readFlag(t, all, i)
	}
}

func BenchmarkReadLeases(b *testing.B) {
	all := nodes(b, 3)
	write := func(readers []*klatch.Node) func(*testing.B) {
		return func(b *testing.B) {
			for b.Loop() {
				writeFlag(b, all[0], 1)
				b.StopTimer()
				readFlag(b, readers, 1)
				b.StartTimer()
			}
		}
	}
	b.Run("write without readers", write(nil))
	b.Run("write with three readers", write(all))
	b.Run("read", func(b *testing.B) {
		writeFlag(b, all[0], 1)
		b.ReportAllocs()
		for b.Loop() {
			if _, err := all[1].Documents().GetLatest(b.Context(), "flag"); err != nil {
				b.Fatal(err)
			}
		}
	})
}
