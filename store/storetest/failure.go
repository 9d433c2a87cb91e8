package storetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

func (s *suite) canceledContext() {
	key := s.key("k")
	cas := s.put(key, "v", hourly(store.Absent))
	canceled, cancel := context.WithCancel(s.ctx)
	cancel()
	past, cancelPast := context.WithDeadline(s.ctx, time.Unix(1, 0))
	defer cancelPast()
	for ctx, cause := range map[context.Context]error{canceled: context.Canceled, past: context.DeadlineExceeded} {
		check := func(verb string, err error) {
			s.Helper()
			s.wantsError(err, store.ErrUnavailable)
			if !errors.Is(err, cause) {
				s.Errorf("%s: error %v does not wrap %q", verb, err, cause)
			}
		}
		_, err := s.store.Get(ctx, key)
		check("get", err)
		_, err = s.store.Put(ctx, key, []byte("w"), hourly(store.Any))
		check("put", err)
		check("delete", s.store.Delete(ctx, key, store.Any))
		if _, ok := s.store.(store.Lister); ok {
			prefix := proto.Key{Tenant: s.tenant, Kind: key.Kind}
			check("list", store.List(ctx, s.store, prefix, func(proto.Key, store.Record) error { return nil }))
		}
	}
	s.wants(key, "v", cas)
}

// attempt is a write whose context expired at a random moment.
type attempt struct {
	key   proto.Key
	base  store.CAS // the CAS of the record before the write
	token store.CAS // the CAS that the write returned
	err   error
}

// outcomesAreTrue cancels writes at random moments, then checks that each write's error is consistent with the stored
// record.
func (s *suite) outcomesAreTrue() {
	const workers, each = 16, 40
	attempts := make([][]attempt, workers)
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(w)))
			for i := range each {
				a := attempt{key: s.key(fmt.Sprint(w, " ", i))}
				if a.base, a.err = s.store.Put(s.ctx, a.key, []byte("before"), hourly(store.Absent)); a.err != nil {
					s.Error(a.err)
					return
				}
				ctx, cancel := context.WithTimeout(s.ctx, time.Duration(random.Int64N(int64(2*time.Millisecond))))
				a.token, a.err = s.store.Put(ctx, a.key, []byte("after"), hourly(a.base))
				cancel()
				attempts[w] = append(attempts[w], a)
			}
		})
	}
	running.Wait()

	count := map[string]int{}
	for _, byWorker := range attempts {
		for _, a := range byWorker {
			switch {
			case a.err == nil:
				count["applied"]++
				s.wants(a.key, "after", a.token)
			case errors.Is(a.err, store.ErrUnavailable):
				count["unavailable"]++
				s.wantsError(a.err, store.ErrUnavailable)
				s.wants(a.key, "before", a.base)
			default:
				count["ambiguous"]++
				s.wantsError(a.err, store.ErrAmbiguous)
				s.settles(a)
			}
		}
	}
	s.Logf("outcomes: %v", count)
}

// settles checks that an ambiguous write was applied either completely or not at all.
func (s *suite) settles(a attempt) {
	s.Helper()
	rec, err := s.store.Get(s.ctx, a.key)
	if err != nil {
		s.Fatal(err)
	}
	before := string(rec.Value) == "before" && rec.CAS == a.base
	after := string(rec.Value) == "after" && rec.CAS != a.base
	if !before && !after {
		s.Errorf("Get after an ambiguous write = %+v, want the old or the new revision", rec)
	}
}

func (s *suite) closed() {
	key := s.key("k")
	s.put(key, "v", hourly(store.Absent))
	closer := s.closer()
	if err := closer.Close(); err != nil {
		s.Fatalf("close: %v", err)
	}
	_, err := s.store.Get(s.ctx, key)
	s.wantsError(err, store.ErrUnavailable)
	_, err = s.store.Put(s.ctx, key, []byte("w"), hourly(store.Any))
	s.wantsError(err, store.ErrUnavailable)
	s.wantsError(s.store.Delete(s.ctx, key, store.Any), store.ErrUnavailable)
	if _, ok := s.store.(store.Lister); ok {
		prefix := proto.Key{Tenant: s.tenant, Kind: key.Kind}
		err := store.List(s.ctx, s.store, prefix, func(proto.Key, store.Record) error { return nil })
		s.wantsError(err, store.ErrUnavailable)
	}
	if err := closer.Close(); err != nil {
		s.Errorf("second Close: %v", err)
	}
}
