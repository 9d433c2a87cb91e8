package storetest

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"

	"klatch/store"
)

// pins checks each kind of write with a pin that matches, and with one that does not.
func (s *suite) pins() {
	pin, key := store.Pin{Tenant: s.tenant, ID: "first"}, s.key("a")
	ctx := store.WithPin(s.ctx, pin)
	put := func(id string, cas store.CAS) error {
		_, err := s.store.Put(ctx, s.key(id), []byte("pinned"), hourly(cas))
		return err
	}
	transact := func(verb store.Verb, cas store.CAS) error {
		_, err := s.store.Transact(ctx, []store.Change{{Verb: verb, Key: key, PutOptions: hourly(cas)}})
		return err
	}
	for name, write := range map[string]func(store.CAS) error{
		"put":             func(store.CAS) error { return put("a", store.Any) },
		"put by CAS":      func(cas store.CAS) error { return put("a", cas) },
		"create":          func(store.CAS) error { return put("new", store.Absent) },
		"delete":          func(store.CAS) error { return s.store.Delete(ctx, key, store.Any) },
		"delete by CAS":   func(cas store.CAS) error { return s.store.Delete(ctx, key, cas) },
		"transact put":    func(cas store.CAS) error { return transact(store.Put, cas) },
		"transact delete": func(store.CAS) error { return transact(store.Delete, store.Any) },
	} {
		cas := s.put(key, "old", hourly(store.Any))
		for _, id := range []string{"", "second", pin.ID} {
			s.put(pin.Key(), id, store.PutOptions{TTL: store.Forever})
			want := store.ErrReplaced
			switch id {
			case "":
				if err := s.store.Delete(s.ctx, pin.Key(), store.Any); err != nil {
					s.Fatal(err)
				}
			case pin.ID:
				want = nil // the CAS is still valid, so the refused writes have changed nothing
			}
			if err := write(cas); !errors.Is(err, want) {
				s.Errorf("%s with the store ID %q = %v, want %v", name, id, err, want)
			}
		}
	}
	if err := put("new", store.Absent); !errors.Is(err, store.ErrConflict) {
		s.Errorf("second create with a matching pin = %v, want %v", err, store.ErrConflict)
	}
}

// pinsUnderLoad checks that no pinned write is applied after the ID has changed, and that unpinned writes of the same
// batch are applied.
func (s *suite) pinsUnderLoad() {
	const writers = 16
	pin := store.Pin{Tenant: s.tenant, ID: "first"}
	s.put(pin.Key(), pin.ID, store.PutOptions{TTL: store.Forever})
	var last [writers]atomic.Uint64
	var started, running sync.WaitGroup
	for i := range writers {
		key := s.key(strconv.Itoa(i))
		started.Add(1)
		running.Go(func() {
			start := sync.OnceFunc(started.Done)
			defer start()
			for range 1000 {
				cas, err := s.store.Put(store.WithPin(s.ctx, pin), key, nil, hourly(store.Any))
				if err != nil {
					break
				}
				last[i].Store(uint64(cas))
				start()
			}
			if _, err := s.store.Put(s.ctx, s.key("unpinned"+key.ID), nil, hourly(store.Any)); err != nil {
				s.Errorf("unpinned put = %v, want nil", err)
			}
		})
	}
	started.Wait()
	_, err := s.store.Put(s.ctx, pin.Key(), []byte("second"), store.PutOptions{TTL: store.Forever})
	var seen [writers]store.Record
	for i := 0; i < writers && err == nil; i++ {
		seen[i], err = s.store.Get(s.ctx, s.key(strconv.Itoa(i)))
	}
	running.Wait()
	if err != nil {
		s.Fatal(err)
	}
	for i := range writers {
		if got, want := store.CAS(last[i].Load()), seen[i].CAS; got != want {
			s.Errorf("last acknowledged CAS of writer %d = %d, want %d as when the ID changed", i, got, want)
		}
	}
}
