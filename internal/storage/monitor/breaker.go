package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

const (
	// checkInterval is how often a closed breaker checks that the store is responding.
	checkInterval = time.Second
	// HeartbeatInterval is how often to call [Store.Heartbeat]. It leaves a healthy store time to respond before a
	// probe is due, so a failing store is probed no later than it would be without heartbeats.
	HeartbeatInterval = checkInterval * 9 / 10
	// retryInterval is the probe interval for a failing store, and thus the recovery delay.
	retryInterval = 250 * time.Millisecond
	// probeTimeout is how long a probe may take. A slower store counts as unavailable.
	probeTimeout = 2 * time.Second
)

// breaker is a circuit breaker. While it is closed, operations reach the store. While it is open, they fail at once
// and only probes are sent, so no request waits for a failing store, and the store is not overrun when it recovers.
// Reads and writes have separate breakers, because a store may serve reads and refuse writes.
type breaker struct {
	idle   time.Duration               // the store is probed if no operation has succeeded for this long
	probe  func(context.Context) error // returns nil if the store responds
	now    func() time.Time
	report func() // called when fault has changed

	admission admission

	refusal atomic.Pointer[store.RefusedError] // if set, fails all operations; see Store.Refuse
	fault   atomic.Pointer[fault]              // nil while the store is healthy
	// lastSuccess is the start time of the last operation that got a response, in Unix nanoseconds. The response time
	// would be misleading: a store with 5 s of latency may still respond continuously.
	lastSuccess atomic.Int64
	heartbeat   atomic.Int64 // start time of the last successful heartbeat, in Unix nanoseconds
	recovered   atomic.Int64 // when the last fault ended, in Unix nanoseconds
	failed      chan error   // receives the error of an operation; watch then probes the store

	up     chan struct{} // closed on the store's first response
	markUp func()        // closes up, once
}

// fault describes why some or all operations fail.
type fault struct {
	cause error
	open  error // returned by all operations; nil if probes succeed and the breaker stays closed
	slow  bool  // the probes time out
}

// slowProbeError marks, for breaker.open, the error of a probe that took at least probeTimeout.
type slowProbeError struct{ error }

func newBreaker(idle time.Duration, probe func(context.Context) error, now func() time.Time, report func()) *breaker {
	up := make(chan struct{})
	return &breaker{
		idle: idle, probe: probe, now: now, report: report, admission: admission{now: now, flows: map[flowID]*flow{}},
		failed: make(chan error, 1), up: up, markUp: sync.OnceFunc(func() { close(up) }),
	}
}

// allow waits until an operation on key may begin. Unless it fails, the caller must call record when the operation
// ends.
func (b *breaker) allow(ctx context.Context, v verb, key proto.Key, cost int) (permit, error) {
	if err := b.check(v); err != nil {
		return permit{}, err
	}
	p, err := b.admission.enter(ctx, key, cost)
	if err != nil {
		return permit{}, err
	}
	if err := b.check(v); err != nil { // the breaker may have opened during the wait
		b.admission.leave(p, false)
		return permit{}, err
	}
	return p, nil
}

// check returns the error with which all operations with the verb fail, or nil.
func (b *breaker) check(v verb) error {
	if refusal := b.refusal.Load(); refusal != nil {
		return refusal
	}
	f := b.fault.Load()
	if f == nil || v == verbDelete && errors.Is(f.open, store.ErrNoSpace) { // deletes are the cure
		return nil
	}
	return f.open
}

// failsPromptly reports whether the breaker is open for another reason than a timeout, such as a refused connection.
func (b *breaker) failsPromptly() bool {
	f := b.fault.Load()
	return f != nil && f.open != nil && !f.slow
}

// record records the outcome of an operation. Failures are ignored if the caller had already given up, or if the
// rest of the store works.
func (b *breaker) record(ctx context.Context, p permit, o outcome, err error) {
	responded := !o.failed() && o != outcomeRefused && o != outcomeFull // these two do not reach the store
	b.admission.leave(p, responded)
	if responded {
		b.lastSuccess.Store(p.began.UnixNano())
	} else if o.failed() && ctx.Err() == nil && !errors.Is(err, store.ErrPartial) {
		b.suspect(err)
	}
}

// suspect triggers a probe after a failed operation.
func (b *breaker) suspect(err error) {
	select {
	case b.failed <- err:
	default:
	}
}

// watch probes the store when it is idle or an operation has failed, and trips the breaker if neither probes nor
// operations succeed. It returns when ctx ends.
func (b *breaker) watch(ctx context.Context) {
	for failure := error(nil); ctx.Err() == nil; failure = b.await(ctx) {
		began := b.now()
		if failure != nil || b.probeDue(began) {
			err := b.probe(ctx)
			if err != nil && ctx.Err() == nil && b.lastSuccess.Load() < began.UnixNano() {
				b.trip(ctx, err)
				continue
			}
		}
		// Probes may succeed while operations are refused: a nearly full disk may still fit a small record.
		if refused, ok := errors.AsType[*store.RefusedError](failure); ok {
			b.setFault(&fault{cause: refused})
		} else {
			b.setFault(nil)
		}
		if failure != nil {
			_ = clock.Sleep(ctx, retryInterval) // the loop checks ctx
		}
	}
}

// probeDue reports whether no operation has succeeded for too long.
func (b *breaker) probeDue(now time.Time) bool {
	since := now.UnixNano() - b.lastSuccess.Load()
	idle := since >= int64(b.idle) && b.heartbeatLeft(now) == 0
	return idle || since >= int64(checkInterval) && b.admission.busy()
}

// heartbeatLeft returns for how much longer the last heartbeat stands in for a probe.
func (b *breaker) heartbeatLeft(now time.Time) time.Duration {
	age := time.Duration(now.UnixNano() - b.heartbeat.Load())
	return max(checkInterval-age.Abs(), 0) // the clock may have been set back
}

// await waits until the next check is due or for a failed operation, whose error it returns.
func (b *breaker) await(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-time.After(cmp.Or(b.heartbeatLeft(b.now()), checkInterval)):
	case err := <-b.failed:
		return err
	}
	return nil
}

// trip keeps the breaker open until a probe succeeds. It starts a probe every retryInterval, even while earlier ones
// are in flight: a store that was frozen may never respond to what was sent in the meantime.
func (b *breaker) trip(ctx context.Context, cause error) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error)
	for b.open(cause); ; {
		probes.Go(func() {
			select {
			case results <- b.probe(ctx):
			case <-ctx.Done():
			}
		})
		next := time.After(retryInterval)
		for waiting := true; waiting; {
			select {
			case err := <-results:
				if err == nil {
					b.setFault(nil)
					return
				}
				b.open(err)
			case <-next:
				waiting = false
			case <-ctx.Done():
				return
			}
		}
	}
}

// open opens the breaker, failing all operations with an error that names the cause.
func (b *breaker) open(cause error) {
	timeout, slow := errors.AsType[slowProbeError](cause)
	if slow {
		cause = timeout.error
	}
	f := &fault{cause: cause, slow: slow}
	if refused, ok := errors.AsType[*store.RefusedError](cause); ok {
		f.open = refused
	} else {
		f.open = fmt.Errorf("%w: %v", store.ErrUnavailable, cause) // not %w: an unsent operation is never ambiguous
	}
	b.setFault(f)
}

// setFault replaces the fault; nil closes the breaker. Only the watch goroutine may call it.
func (b *breaker) setFault(f *fault) {
	if f == nil && b.fault.Load() != nil {
		b.recovered.Store(b.now().UnixNano())
	}
	if old := b.fault.Swap(f); old != nil || f != nil {
		b.report()
	}
	if f == nil {
		b.markUp()
	}
}
