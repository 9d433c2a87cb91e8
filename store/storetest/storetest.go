// Package storetest tests that a driver keeps the rules of store.Store. Every driver must pass these tests.
//
// To test a driver, call Run with a Harness. Each test uses its own keys, so Open may return the same remote store for all tests.
package storetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

// Harness says how to open and control the store of a driver.
type Harness struct {
	// Open returns an open store, and closes it with t.Cleanup. If the store has a method Close() error, a test may call Close
	// before the cleanup does.
	Open func(t *testing.T) store.Store

	// Advance moves the clock of the driver forward. It is nil if the test cannot control this clock. The suite then waits until
	// short times to live have passed, and does not test when long ones end.
	Advance func(d time.Duration)

	// Rounding is the unit of time to which the driver rounds up a TTL. Zero means a millisecond.
	Rounding time.Duration

	// Timeout limits every wait. The default is 30 s.
	Timeout time.Duration

	// RepeatsCAS skips the test that a store never uses a CAS twice for a key. Set it only for simulated servers, not for a
	// driver in production.
	RepeatsCAS bool
}

// Run runs the suite.
func Run(t *testing.T, h Harness) {
	t.Helper()
	if h.Open == nil {
		t.Fatal("storetest: the harness needs Open")
	}
	if h.Timeout == 0 {
		h.Timeout = 30 * time.Second
	}
	parts := []part{
		{"Get", (*suite).get},
		{"GetMany", (*suite).getMany},
		{"GetManyIsSnapshot", (*suite).getManyIsSnapshot},
		{"PutAny", (*suite).putAny},
		{"PutAbsent", (*suite).putAbsent},
		{"PutExact", (*suite).putExact},
		{"Delete", (*suite).delete},
		{"InvalidCalls", (*suite).invalidCalls},
		{"ValuesAreNotShared", (*suite).valuesAreNotShared},
		{"Sizes", (*suite).sizes},
		{"OddKeys", (*suite).oddKeys},
		{"KeysDoNotMix", (*suite).keysDoNotMix},
		{"Expiry", (*suite).expiry},
		{"ExpiredIsAbsent", (*suite).expiredIsAbsent},
		{"WritingRenewsTTL", (*suite).writingRenewsTTL},
		{"LongTTLs", (*suite).longTTLs},
		{"OneWinnerByCAS", (*suite).oneWinnerByCAS},
		{"OneWinnerByAbsent", (*suite).oneWinnerByAbsent},
		{"OneDeleter", (*suite).oneDeleter},
		{"Increments", (*suite).increments},
		{"CancelledContext", (*suite).cancelledContext},
		{"OutcomesAreTrue", (*suite).outcomesAreTrue},
		{"Closed", (*suite).closed},
	}
	parts = append(parts, transactions...)
	if !h.RepeatsCAS {
		parts = append(parts, part{"CASNeverRepeats", (*suite).casNeverRepeats})
	}
	if _, lists := h.Open(t).(store.Lister); lists {
		parts = append(parts, part{"List", (*suite).list}, part{"ListWhileWriting", (*suite).listWhileWriting})
	}
	if _, shows := h.Open(t).(store.Snapshotter); shows {
		parts = append(parts, part{"Snapshot", (*suite).snapshot},
			part{"Pins", (*suite).pins}, part{"PinsUnderLoad", (*suite).pinsUnderLoad})
	}
	for _, part := range parts {
		t.Run(part.name, func(t *testing.T) {
			if h.Advance == nil { // tests that run in parallel must not move each other's clock
				t.Parallel()
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*h.Timeout)
			t.Cleanup(cancel)
			s := &suite{T: t, h: h, ctx: ctx, store: h.Open(t)}
			s.tenant = fmt.Sprintf("suite-%x-%d", time.Now().UnixNano(), suites.Add(1))
			part.run(s)
		})
	}
}

// part is one test of the suite.
type part struct {
	name string
	run  func(*suite)
}

// suites counts the tests of this process, so that each test gets its own tenant.
var suites atomic.Uint64

// suite is the state of one test.
type suite struct {
	*testing.T
	h      Harness
	ctx    context.Context
	store  store.Store
	tenant string
}

func (s *suite) key(id string) proto.Key { return proto.NewKey(s.tenant, proto.KindDocument, id) }

func hourly(cas store.CAS) store.PutOptions { return store.PutOptions{CAS: cas, TTL: time.Hour} }

// put writes a value and returns its CAS. If the write fails, the test fails.
func (s *suite) put(key proto.Key, value string, opts store.PutOptions) store.CAS {
	s.Helper()
	cas, err := s.store.Put(s.ctx, key, []byte(value), opts)
	if err != nil {
		s.Fatalf("put %q: %v", value, err)
	}
	if cas == store.Any || cas == store.Absent {
		s.Fatalf("put %q returned the CAS %d, which means something else", value, cas)
	}
	return cas
}

// wants checks the value and the CAS of a record.
func (s *suite) wants(key proto.Key, value string, cas store.CAS) {
	s.Helper()
	rec, err := s.store.Get(s.ctx, key)
	switch {
	case err != nil:
		s.Fatalf("get: %v", err)
	case string(rec.Value) != value:
		s.Fatalf("the value is %.40q, want %.40q", rec.Value, value)
	case rec.CAS != cas:
		s.Fatalf("the CAS is %d, want %d", rec.CAS, cas)
	}
}

// wantsNothing checks that there is no record under key.
func (s *suite) wantsNothing(key proto.Key) {
	s.Helper()
	rec, err := s.store.Get(s.ctx, key)
	s.wantsError(err, store.ErrNotFound)
	if rec.Value != nil || rec.CAS != 0 {
		s.Errorf("a record came with the error: %+v", rec)
	}
}

// wantsError checks that err wraps want and no other error of package store.
func (s *suite) wantsError(err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Fatalf("error %v, want %q", err, want)
	}
	for _, other := range []error{store.ErrNotFound, store.ErrConflict, store.ErrTooLarge, store.ErrInvalid, store.ErrUnavailable, store.ErrAmbiguous} {
		if other != want && errors.Is(err, other) {
			s.Fatalf("error %q is both %q and %q", err, want, other)
		}
	}
}

// gone waits until the record of key has expired. ttl is the time to live of the record.
func (s *suite) gone(key proto.Key, ttl time.Duration) {
	s.Helper()
	if s.h.Advance != nil {
		s.h.Advance(ttl + s.h.Rounding)
		s.wantsNothing(key)
		return
	}
	testkit.WaitFor(s.T, s.h.Timeout, "the record expires", func() bool {
		_, err := s.store.Get(s.ctx, key)
		return errors.Is(err, store.ErrNotFound)
	})
}

// closer returns the store as an io.Closer. If the store has no Close, closer skips the test.
func (s *suite) closer() io.Closer {
	closer, ok := s.store.(io.Closer)
	if !ok {
		s.Skip("the driver cannot be closed")
	}
	return closer
}

// ofLength returns a string of n bytes that repeats a pattern.
func ofLength(n int) string {
	const pattern = "0123456789abcdef-the-quick-brown-fox"
	return strings.Repeat(pattern, n/len(pattern)+1)[:n]
}
