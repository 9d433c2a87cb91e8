package keyspace_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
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
		list := keyspace.Open(u, database, []byte(name), keyspace.ListValue, v)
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

// restore copies the values as the restore of a backup does. The new versions are higher than all in the source.
func restore(t *testing.T, from, to store.Store) {
	t.Helper()
	rule := keyspace.Kind.Info().Restore
	values := map[proto.Key][]byte{}
	prefix := proto.Key{Tenant: "default", Kind: keyspace.Kind}
	err := store.List(t.Context(), from, prefix, func(key proto.Key, r store.Record) error {
		values[key] = slices.Clone(r.Value)
		return nil
	})
	clock := proto.NewClock(time.Now)
	for _, value := range values {
		clock.Observe(rule.Version(value)) // they may be from the current millisecond
	}
	next := func(v proto.Version) proto.Write { return proto.Write{Version: clock.Next(v), Writer: 2} }
	for key, value := range values {
		_, failed := to.Put(t.Context(), key, rule.Renew(value, next), store.PutOptions{TTL: store.Forever})
		err = errors.Join(err, failed)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRestoreRaisesVersion(t *testing.T) {
	rule := keyspace.Kind.Info().Restore
	next := func(v proto.Version) proto.Write { return proto.Write{Version: v + 5} }
	renewed := rule.Renew((&keyspace.Value{Version: 2}).Encode(), next)
	if got := rule.Version(renewed); got != 7 {
		t.Errorf("version after the restore = %d, want 7", got)
	}
}

func TestRestoreKeepsCollectionsAndFlushes(t *testing.T) {
	from, to := memory.New(memory.Options{}), memory.New(memory.Options{})
	defer from.Close()
	defer to.Close()
	before := newKeyspace(t, from)
	appendItems(t, before, 0, "paged", 1000)
	appendItems(t, before, 1, "flushed", 1)
	appendItems(t, before, 1, "flushed and paged", 1000)
	if err := before.Flush(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	appendItems(t, before, 1, "after the flush", 1)

	restore(t, from, to)
	after := newKeyspace(t, to)
	// The restored versions are above that of the flush, so no sweep may remove these records.
	if _, err := after.Reclaim(t.Context(), to, quota.Reclaim{Tenant: "default", Above: math.MaxInt64}); err != nil {
		t.Fatal(err)
	}
	prefix := proto.Key{Tenant: "default", Kind: keyspace.Kind, ID: "1/"}
	err := store.List(t.Context(), to, prefix, func(_ proto.Key, r store.Record) error {
		v, err := keyspace.DecodeValue(r.Value)
		if err == nil && strings.HasPrefix(v.Name, "flushed") {
			t.Errorf("%q still takes up space, want a tombstone", v.Name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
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
