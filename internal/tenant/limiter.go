package tenant

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Limits limit the requests of one tenant on one node, so that one tenant cannot slow down the others. Zero means no limit.
type Limits struct {
	Rate       float64 // requests a second
	Burst      int     // how many requests may arrive at once. Default: the requests of one second
	Concurrent int     // how many requests may run at the same time
}

// Limiter applies [Limits] to the requests of one tenant. The zero value has no limits.
type Limiter struct {
	rate       atomic.Pointer[rate.Limiter] // nil: any rate
	concurrent atomic.Int64                 // 0: any number

	active atomic.Int64
}

// LimitError says which limit refused a request.
type LimitError uint8

// The limits that refuse requests.
const (
	RateExceeded       LimitError = iota + 1 // too many requests in a short time
	ConcurrentExceeded                       // too many requests at the same time
)

func (e LimitError) Error() string {
	if e == RateExceeded {
		return "tenant rate limit exceeded"
	}
	return "tenant concurrency limit exceeded"
}

// SetLimits replaces the limits. Requests that are already running continue.
func (l *Limiter) SetLimits(limits Limits) {
	l.concurrent.Store(int64(limits.Concurrent))
	if limits.Rate <= 0 {
		l.rate.Store(nil)
		return
	}
	if limits.Burst == 0 {
		limits.Burst = max(int(limits.Rate), 1)
	}
	if known := l.rate.Load(); known != nil {
		known.SetLimit(rate.Limit(limits.Rate))
		known.SetBurst(limits.Burst)
		return
	}
	l.rate.Store(rate.NewLimiter(rate.Limit(limits.Rate), limits.Burst))
}

// Acquire admits one request, or fails with a [LimitError]. Call Release when an admitted request has ended. A nil Limiter admits
// all requests.
func (l *Limiter) Acquire(now time.Time) error {
	if l == nil {
		return nil
	}
	if limit := l.concurrent.Load(); l.active.Add(1) > limit && limit > 0 {
		l.active.Add(-1)
		return ConcurrentExceeded
	}
	if bucket := l.rate.Load(); bucket != nil && !bucket.AllowN(now, 1) {
		l.active.Add(-1)
		return RateExceeded
	}
	return nil
}

// Release ends a request that Acquire has admitted.
func (l *Limiter) Release() {
	if l != nil {
		l.active.Add(-1)
	}
}

// Usage returns the limits, how many requests run now, and how much of the burst the last requests have used.
func (l *Limiter) Usage(now time.Time) (limits Limits, running, burstUsed int) {
	limits.Concurrent = int(l.concurrent.Load())
	if bucket := l.rate.Load(); bucket != nil {
		limits.Rate, limits.Burst = float64(bucket.Limit()), bucket.Burst()
		burstUsed = limits.Burst - int(bucket.TokensAt(now))
	}
	return limits, int(l.active.Load()), burstUsed
}

// Allow admits one request if the rate allows it. It ignores the limit Concurrent, and needs no Release.
func (l *Limiter) Allow() bool {
	bucket := l.bucket()
	return bucket == nil || bucket.Allow()
}

// Charge counts a request that cannot be refused any more. If it is over the rate, later requests are refused for longer.
func (l *Limiter) Charge() {
	if bucket := l.bucket(); bucket != nil {
		bucket.ReserveN(time.Now(), 1)
	}
}

// bucket returns nil if any rate is allowed.
func (l *Limiter) bucket() *rate.Limiter {
	if l == nil {
		return nil
	}
	return l.rate.Load()
}
