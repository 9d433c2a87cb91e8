// Package storetest is the conformance suite for store.Store. Every driver must pass it.
//
// To test a driver, call Run with a Harness. Each test uses its own keys, so Open may return the same remote store for
// all tests.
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

// KeyPrefix starts every key that the suite uses. The rest of the key's tenant is unique to one test in one run.
const KeyPrefix = "storetest-"

// Harness opens and controls the store under test.
type Harness struct {
	// Open returns an open store and closes it with t.Cleanup. If the store is an io.Closer, a test may close it before
	// the cleanup does.
	Open func(t *testing.T) store.Store

	// Advance moves the driver's clock forward, or is nil if the clock cannot be controlled. In that case the suite
	// waits out short TTLs in real time and does not test when long ones expire.
	Advance func(d time.Duration)

	// Rounding is the granularity to which the driver rounds up a TTL. Zero means a millisecond.
	Rounding time.Duration

	// Timeout limits every wait. The default is 30 s.
	Timeout time.Duration

	// RepeatsCAS skips the test that a CAS is never reused for a key. Set it only for mock servers, never for a
	// production driver.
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
		{"ReadsSeeEarlierWrites", (*suite).readsSeeEarlierWrites},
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
		{"CanceledContext", (*suite).canceledContext},
		{"OutcomesAreTrue", (*suite).outcomesAreTrue},
		{"Closed", (*suite).closed},
	}
	parts = append(parts, transactions...)
	if !h.RepeatsCAS {
		parts = append(parts, part{"CASNeverRepeats", (*suite).casNeverRepeats})
	}
	if _, lists := h.Open(t).(store.Lister); lists {
		parts = append(parts, part{"Browse", (*suite).browse}, part{"BrowseEncrypted", (*suite).browseEncrypted})
		parts = append(parts, part{"List", (*suite).list}, part{"ListPages", (*suite).listPages},
			part{"ListWhileWriting", (*suite).listWhileWriting})
	}
	if _, shows := h.Open(t).(store.Snapshotter); shows {
		parts = append(parts, part{"Snapshot", (*suite).snapshot},
			part{"Pins", (*suite).pins}, part{"PinsUnderLoad", (*suite).pinsUnderLoad})
	} else if store.Scans(h.Open(t)) {
		parts = append(parts, part{"Scan", (*suite).snapshot})
	}
	for _, part := range parts {
		t.Run(part.name, func(t *testing.T) {
			if h.Advance == nil { // parallel tests would move each other's clock
				t.Parallel()
			}
			opened := h.Open(t) // may wait for its turn, which must not count against the timeout
			ctx, cancel := context.WithTimeout(context.Background(), 2*h.Timeout)
			t.Cleanup(cancel)
			s := &suite{T: t, h: h, ctx: ctx, store: opened}
			s.tenant = fmt.Sprintf("%s%x-%d", KeyPrefix, time.Now().UnixNano(), suites.Add(1))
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

// put writes a value and returns its CAS. It fails the test on error.
func (s *suite) put(key proto.Key, value string, opts store.PutOptions) store.CAS {
	s.Helper()
	cas, err := s.store.Put(s.ctx, key, []byte(value), opts)
	if err != nil {
		s.Fatalf("put %q: %v", value, err)
	}
	if cas == store.Any || cas == store.Absent {
		s.Fatalf("put %q returned the reserved CAS %d", value, cas)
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
		s.Fatalf("value = %.40q, want %.40q", rec.Value, value)
	case rec.CAS != cas:
		s.Fatalf("CAS = %d, want %d", rec.CAS, cas)
	}
}

// wantsNothing checks that there is no record under key.
func (s *suite) wantsNothing(key proto.Key) {
	s.Helper()
	rec, err := s.store.Get(s.ctx, key)
	s.wantsError(err, store.ErrNotFound)
	if rec.Value != nil || rec.CAS != 0 {
		s.Errorf("Get of a missing key = %+v, want the zero Record", rec)
	}
}

// wantsError checks that err wraps want and no other store error.
func (s *suite) wantsError(err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Fatalf("error %v, want %q", err, want)
	}
	for _, other := range []error{
		store.ErrNotFound, store.ErrConflict, store.ErrTooLarge,
		store.ErrInvalid, store.ErrUnavailable, store.ErrAmbiguous,
	} {
		if other != want && errors.Is(err, other) {
			s.Fatalf("error %q is both %q and %q", err, want, other)
		}
	}
}

// gone waits for the record at key, written with the given TTL, to expire.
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

// closer returns the store as an io.Closer, or skips the test if it is not one.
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
