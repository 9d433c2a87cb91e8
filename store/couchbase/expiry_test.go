package couchbase

import (
	"math"
	"testing"
	"time"

	"klatch/store"
)

func TestExpiryIsNeverEarly(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for ttl, want := range map[time.Duration]time.Duration{
		time.Nanosecond:            2 * time.Second,
		time.Second:                2 * time.Second,
		time.Second + 1:            3 * time.Second,
		30*day - time.Second:       30 * day,
		30 * day:                   30*day + time.Second,
		400 * day:                  400*day + time.Second,
		store.Forever:              0,
		math.MaxInt64:              0, // expires in 2318
		80 * 365 * day:             0, // expires after 2106, beyond the protocol's range
		79*365*day + 1500*1000_000: 79*365*day + 3*time.Second,
	} {
		if got := expiry(ttl, now); got != want {
			t.Errorf("expiry(%s) = %s, want %s", ttl, got, want)
		}
	}
}

func TestLongExpiryIsEncodedAsDate(t *testing.T) {
	const now, month = 1_800_000_000, 30 * 24 * 60 * 60
	for seconds, want := range map[int]uint32{0: 0, 2: 2, month - 1: month - 1, month + 1: now + month + 1} {
		if got := encodeExpiry(time.Duration(seconds)*time.Second, time.Unix(now, 0)); got != want {
			t.Errorf("encodeExpiry(%d s) = %d, want %d", seconds, got, want)
		}
	}
}
