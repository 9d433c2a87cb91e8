package backup_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"klatch/internal/keyspace"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// newKeyspace returns a manager that cannot list s, and so leaves flushed values in it.
func newKeyspace(t *testing.T, s store.Store) *keyspace.Manager {
	t.Helper()
	engine := record.New(record.Options{Store: struct{ store.Store }{s}, Publisher: fake.Publisher{}, Writer: 1})
	t.Cleanup(engine.Close)
	m, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "default"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

// appendItems adds n items to a list, and returns all of them.
func appendItems(t *testing.T, m *keyspace.Manager, database int, name string, n int) (items []keyspace.Item) {
	t.Helper()
	err := m.Do(t.Context(), func(u *keyspace.Txn) error {
		v, err := u.Get(database, []byte(name))
		list := keyspace.Open(u, database, []byte(name), proto.ListValue, v)
		for i := range n {
			list.Splice(list.Len(), list.Len(), keyspace.Item{Key: fmt.Append(nil, i)})
		}
		items = slices.Collect(list.Range(0, list.Len(), false))
		return errors.Join(err, list.Err())
	})
	if err != nil {
		t.Fatalf("appending %d items to %s: %v", n, name, err)
	}
	return items
}

func TestRestoreKeepsCollectionsAndFlushes(t *testing.T) {
	from, to := openFile(t), memory.New(memory.Options{})
	before := newKeyspace(t, from)
	appendItems(t, before, 0, "paged", 1000)
	appendItems(t, before, 1, "flushed", 1)
	appendItems(t, before, 1, "flushed and paged", 1000)
	if err := before.Flush(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	appendItems(t, before, 1, "after the flush", 1)

	if _, err := restore(t.Context(), to, taken(t, from)); err != nil {
		t.Fatal(err)
	}
	after := newKeyspace(t, to)
	for _, want := range []struct {
		database int
		name     string
		items    int
	}{{0, "paged", 1000}, {1, "flushed", 0}, {1, "flushed and paged", 0}, {1, "after the flush", 1}} {
		if got := len(appendItems(t, after, want.database, want.name, 1)) - 1; got != want.items {
			t.Errorf("%q has %d items after the restore, want %d", want.name, got, want.items)
		}
	}
}
