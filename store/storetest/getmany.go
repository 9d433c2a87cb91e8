package storetest

import (
	"context"
	"strconv"
	"sync"

	"klatch/proto"
	"klatch/store"
)

// manyKeys returns more keys than etcd accepts in one request.
func (s *suite) manyKeys() []proto.Key {
	keys := make([]proto.Key, 130)
	for i := range keys {
		keys[i] = s.key(strconv.Itoa(i))
	}
	return keys
}

func (s *suite) getMany() {
	keys := s.manyKeys()
	want := map[int]store.Record{}
	for i, value := range map[int]string{1: "one", 2: "", len(keys) - 1: "last"} {
		want[i] = store.Record{Value: []byte(value), CAS: s.put(keys[i], value, hourly(store.Any))}
	}
	got, err := s.store.GetMany(s.ctx, keys)
	if err != nil || len(got) != len(keys) {
		s.Fatalf("GetMany = %d records, %v, want %d", len(got), err, len(keys))
	}
	for i, record := range got {
		want, exists := want[i]
		if !exists {
			want.CAS = store.Absent
		}
		if record.CAS != want.CAS || string(record.Value) != string(want.Value) || (record.Value != nil) != exists {
			s.Errorf("record %d = %#v, want %#v", i, record, want)
		}
	}
	if got, err := s.store.GetMany(s.ctx, nil); err != nil || len(got) != 0 {
		s.Errorf("GetMany of no keys = %v, %v, want no records", got, err)
	}
	for _, invalid := range []proto.Key{keys[0], {}} {
		_, err = s.store.GetMany(s.ctx, []proto.Key{keys[0], invalid})
		s.wantsError(err, store.ErrInvalid)
	}

	canceled, cancel := context.WithCancel(s.ctx)
	cancel()
	_, err = s.store.GetMany(canceled, keys)
	s.wantsError(err, store.ErrUnavailable)
}

// getManyIsSnapshot reads while transactions keep the first and the last record equal.
func (s *suite) getManyIsSnapshot() {
	keys := s.manyKeys()
	last := len(keys) - 1
	write := func(value string) error {
		_, err := s.store.Transact(s.ctx, []store.Change{
			s.change(store.Put, keys[0].ID, value, store.Any), s.change(store.Put, keys[last].ID, value, store.Any),
		})
		return err
	}
	if err := write("initial"); err != nil {
		s.Fatalf("Transact: %v", err)
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	done := make(chan struct{})
	writer.Go(func() {
		defer close(done)
		for i := range 20 {
			if err := write(strconv.Itoa(i)); err != nil {
				s.Errorf("Transact: %v", err)
				return
			}
		}
	})
	for range 50 {
		got, err := s.store.GetMany(s.ctx, keys)
		if err != nil {
			s.Fatalf("GetMany: %v", err)
		}
		if a, b := string(got[0].Value), string(got[last].Value); a != b {
			s.Fatalf("GetMany = %q and %q, want equal values", a, b)
		}
		select {
		case <-done:
			return
		default:
		}
	}
}

// readsSeeEarlierWrites has clients read their own writes, while the reads of the others cover the same records.
func (s *suite) readsSeeEarlierWrites() {
	keys := s.manyKeys()[:8]
	var clients sync.WaitGroup
	for i, key := range keys {
		clients.Go(func() {
			for round := range 10 {
				want := strconv.Itoa(round)
				if _, err := s.store.Put(s.ctx, key, []byte(want), hourly(store.Any)); err != nil {
					s.Errorf("Put: %v", err)
					return
				}
				got, err := s.store.GetMany(store.WithoutSnapshot(s.ctx), keys)
				if err != nil || string(got[i].Value) != want {
					s.Errorf("GetMany = %v, %v, want %q at index %d", got, err, want, i)
				}
				for _, record := range got {
					clear(record.Value) // no other reader may share it
				}
			}
		})
	}
	clients.Wait()
}
