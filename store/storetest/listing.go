package storetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
)

// ids returns the sorted IDs of the records under prefix.
func (s *suite) ids(kind proto.Kind, prefix string) []string {
	s.Helper()
	found := map[string]store.Record{}
	under := proto.Key{Tenant: s.tenant, Kind: kind, ID: prefix}
	err := store.List(s.ctx, s.store, under, func(key proto.Key, rec store.Record) error {
		if key.Tenant != s.tenant || key.Kind != kind {
			s.Errorf("listed the key %s, which is not under the prefix", key)
		}
		if _, twice := found[key.ID]; twice {
			s.Errorf("%q was visited twice", key.ID)
		}
		found[key.ID] = rec
		return nil
	})
	if err != nil {
		s.Fatalf("list: %v", err)
	}
	for id, rec := range found {
		s.wants(proto.Key{Tenant: s.tenant, Kind: kind, ID: id}, string(rec.Value), rec.CAS)
	}
	return slices.Sorted(maps.Keys(found))
}

func (s *suite) list() {
	for _, id := range []string{"a", "a/1", "a/2", "a%", "a0", "b", "ü", "ü1", "\U0010ffff", "\U0010ffff1"} {
		s.put(proto.Key{Tenant: s.tenant, Kind: proto.KindDocument, ID: id}, "value of "+id, hourly(store.Any))
	}
	s.put(proto.Key{Tenant: s.tenant, Kind: proto.KindSession, ID: "a"}, "", hourly(store.Any))
	s.put(proto.Key{Tenant: s.tenant + "0", Kind: proto.KindDocument, ID: "a"}, "other", hourly(store.Any))
	gone := s.key("a/gone")
	s.put(gone, "v", store.PutOptions{TTL: 20 * time.Millisecond})
	s.gone(gone, 20*time.Millisecond)
	deleted := s.key("a/deleted")
	s.put(deleted, "v", hourly(store.Any))
	s.remove(deleted, store.Any)

	for prefix, want := range map[string][]string{
		"":           {"a", "a%", "a/1", "a/2", "a0", "b", "ü", "ü1", "\U0010ffff", "\U0010ffff1"},
		"a":          {"a", "a%", "a/1", "a/2", "a0"},
		"a/":         {"a/1", "a/2"},
		"a%":         {"a%"},
		"ü":          {"ü", "ü1"},
		"\U0010ffff": {"\U0010ffff", "\U0010ffff1"},
		"none":       nil,
	} {
		if got := s.ids(proto.KindDocument, prefix); !slices.Equal(got, want) {
			s.Errorf("List(%q) = %q, want %q", prefix, got, want)
		}
		if counter, ok := s.store.(store.Counter); ok {
			got, err := counter.Count(s.ctx, proto.Key{Tenant: s.tenant, Kind: proto.KindDocument, ID: prefix})
			if err != nil || got != len(want) && got != len(want)+1 { // the expired record may count
				s.Errorf("Count(%q) = %d, %v, want %d", prefix, got, err, len(want))
			}
		}
	}
	if got := s.ids(proto.KindSession, ""); !slices.Equal(got, []string{"a"}) {
		s.Errorf(`List of sessions = %q, want ["a"]`, got)
	}

	stop := errors.New("enough")
	visits := 0
	documents := proto.Key{Tenant: s.tenant, Kind: proto.KindDocument}
	err := store.List(s.ctx, s.store, documents, func(proto.Key, store.Record) error {
		visits++
		return stop
	})
	if !errors.Is(err, stop) || visits != 1 {
		s.Errorf("List = %v after %d visits, want %v after 1", err, visits, stop)
	}
	for _, prefix := range []proto.Key{{Kind: proto.KindDocument}, {Tenant: s.tenant}} {
		err := store.List(s.ctx, s.store, prefix, func(proto.Key, store.Record) error { return nil })
		s.wantsError(err, store.ErrInvalid)
	}
}

// listPages lists ranges from every kind of position, and in pages of several sizes.
func (s *suite) listPages() {
	all := []string{"a", "a/", "a/1", "a0", "ab", "ü", "\U0010ffff"}
	for i := range 30 {
		all = append(all, fmt.Sprintf("b:%02d", 3*i))
	}
	slices.Sort(all)
	for _, id := range all {
		s.put(s.key(id), id, hourly(store.Any))
	}
	full := errors.New("the page is full")
	page := func(r store.Range, size int) (ids []string) {
		err := store.ListRange(s.ctx, s.store, r, func(key proto.Key, rec store.Record) error {
			if string(rec.Value) != key.ID {
				s.Errorf("List(%+v) has the value %q for %q", r, rec.Value, key.ID)
			}
			if ids = append(ids, key.ID); len(ids) == size {
				return full
			}
			return nil
		})
		if err != nil && !errors.Is(err, full) {
			s.Fatalf("List(%+v): %v", r, err)
		}
		return ids
	}
	for _, prefix := range []string{"", "a/", "b:", "none"} {
		for expect, from := range []string{"", "0", "a/", "a/\x00", "b", "b:31", "b:87", "b;", "\U0010ffff\x00"} {
			want := slices.DeleteFunc(slices.Clone(all), func(id string) bool {
				return !strings.HasPrefix(id, prefix) || id < from
			})
			r := store.Range{Prefix: s.key(prefix), From: from, Expect: expect}
			if got := page(r, len(all)+1); !slices.Equal(got, want) {
				s.Errorf("List(%+v) = %q, want %q", r, got, want)
			}
		}
	}
	for _, size := range []int{1, 7} {
		var got []string
		for r := (store.Range{Prefix: s.key(""), Expect: size}); len(got) <= len(all); {
			ids := page(r, size)
			if got = append(got, ids...); len(ids) < size {
				break
			}
			r.From = ids[size-1] + "\x00"
		}
		if !slices.Equal(got, all) {
			s.Errorf("pages of %d = %q, want %q", size, got, all)
		}
	}
}

// listWhileWriting runs concurrent List calls whose visit functions read and write records. Each call must still find
// every record that exists throughout.
func (s *suite) listWhileWriting() {
	n := 1000
	if testing.Short() {
		n = 300
	}
	var running sync.WaitGroup
	for w := range 8 {
		running.Go(func() {
			for i := w; i < n; i += 8 {
				key := s.key(fmt.Sprintf("steady %04d", i))
				if _, err := s.store.Put(s.ctx, key, []byte("v"), hourly(store.Any)); err != nil {
					s.Error(err)
				}
			}
		})
	}
	running.Wait()
	for w := range 8 {
		running.Go(func() {
			visits := 0
			err := store.List(s.ctx, s.store, s.key("steady"), func(key proto.Key, rec store.Record) error {
				visits++
				if visits%100 == w {
					if _, err := s.store.Put(s.ctx, key, []byte("w"), hourly(store.Any)); err != nil {
						return err
					}
				}
				_, err := s.store.Get(s.ctx, key)
				return err
			})
			if err != nil || visits != n {
				s.Errorf("%d of %d records were visited: %v", visits, n, err)
			}
		})
	}
	running.Wait()
}

func (s *suite) snapshot() {
	kept, expiring := s.key("kept"), s.key("expiring")
	other := proto.Key{Tenant: s.tenant + "0", Kind: proto.KindSession, ID: "a"}
	s.put(kept, "1", store.PutOptions{TTL: store.Forever})
	s.put(expiring, "2", hourly(store.Any))
	s.put(other, "", hourly(store.Any))
	gone := s.key("gone")
	s.put(gone, "v", store.PutOptions{TTL: 20 * time.Millisecond})
	s.gone(gone, 20*time.Millisecond)
	found := map[proto.Key]string{}
	err := store.Scan(s.ctx, s.store, func(key proto.Key, value []byte, expires time.Time) error {
		if strings.HasPrefix(key.Tenant, s.tenant) {
			found[key] = fmt.Sprintf("%s, expires: %v", value, !expires.IsZero())
		}
		return nil
	})
	want := map[proto.Key]string{kept: "1, expires: false", expiring: "2, expires: true", other: ", expires: true"}
	if err != nil || !maps.Equal(found, want) {
		s.Errorf("Snapshot = %v, %v, want %v", found, err, want)
	}
	stop := errors.New("stop")
	err = store.Scan(s.ctx, s.store, func(proto.Key, []byte, time.Time) error { return stop })
	if !errors.Is(err, stop) {
		s.Errorf("Snapshot with a failing visit = %v, want %v", err, stop)
	}
}
