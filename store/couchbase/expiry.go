package couchbase

import (
	"math"
	"time"

	"klatch/store"
)

// expiry returns the lifetime of a document that keeps a record alive for at least ttl.
//
// The server has one-second resolution: a record with an expiry of n seconds is deleted after n-1 to n seconds. To
// compensate, ttl is rounded up and extended by one second.
//
// The protocol's 32-bit expiry timestamp overflows in 2106. A later time would wrap into the past and delete the record
// immediately, so expiry returns 0 (no expiry) instead.
func expiry(ttl time.Duration, now time.Time) time.Duration {
	const none = 0
	if ttl == store.Forever || ttl > time.Unix(math.MaxUint32, 0).Sub(now)-2*time.Second {
		return none
	}
	return (ttl + time.Second - 1).Truncate(time.Second) + time.Second
}

// encodeExpiry converts a result of [expiry] for the protocol, which takes values beyond 30 days as Unix times.
func encodeExpiry(life time.Duration, now time.Time) uint32 {
	if life < 30*24*time.Hour {
		return uint32(life / time.Second)
	}
	return uint32(now.Add(life).Unix())
}
