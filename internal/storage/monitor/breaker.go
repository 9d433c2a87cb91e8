package monitor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
	"klatch/store"
)

const (
	// lookEvery is how often watch looks whether the store still answers.
	lookEvery = time.Second
	// retryAfter is the time between two probes of a store in trouble. So a store that works again is used after this time.
	retryAfter = 250 * time.Millisecond
	// probeTimeout is how long the store may take to answer a probe. A slower store counts as one that does not answer.
	probeTimeout = 2 * time.Second
	// maxRunning limits the operations that wait for the store at the same time. Further ones fail at once. Otherwise all requests
	// would pile up in memory when the store becomes slow.
	maxRunning = 4096
)

// errBusy is the error of operations beyond maxRunning.
var errBusy = &store.RefusedError{Reason: "too many requests wait for the store", Cause: errors.New("the store is slow")}

// gate passes operations to the store while the store answers them. There is one gate for reads and one for writes, because a store
// may answer reads and refuse writes. While a gate is shut, operations fail at once, and only probes reach the store. So no request
// waits for a store in trouble, and the store is not overrun when it works again.
type gate struct {
	idle   time.Duration               // the store is probed if it has answered no operation for this long
	probe  func(context.Context) error // returns nil if the store answers
	now    func() time.Time
	report func() // called when trouble has changed

	refusal atomic.Pointer[store.RefusedError] // the error of all operations; nil: none. See Store.Refuse
	trouble atomic.Pointer[trouble]            // nil: none
	running atomic.Int32                       // operations that wait for the store
	// answered is when the last answered operation began, in Unix nanoseconds. The time of its answer would not do: a store that
	// takes 5 s for each answer may still answer all the time.
	answered atomic.Int64
	failed   chan error // gets the error of an operation; watch then probes the store

	up     chan struct{} // closed when the store has answered for the first time
	opened bool          // whether up is closed; only the goroutine of watch uses it
}

// trouble says why the store does not do some or all operations.
type trouble struct {
	cause error
	shut  error // the error of all operations; nil: the gate is open, because the store answers probes
}

func newGate(idle time.Duration, probe func(context.Context) error, now func() time.Time, report func()) *gate {
	return &gate{idle: idle, probe: probe, now: now, report: report, failed: make(chan error, 1), up: make(chan struct{})}
}

// enter returns the time if an operation may begin. The caller must then call leave at its end.
func (g *gate) enter() (began time.Time, err error) {
	if refusal := g.refusal.Load(); refusal != nil {
		return began, refusal
	}
	if t := g.trouble.Load(); t != nil && t.shut != nil {
		return began, t.shut
	}
	if g.running.Add(1) > maxRunning {
		g.running.Add(-1)
		g.suspect(errBusy)
		return began, errBusy
	}
	return g.now(), nil
}

// leave notes the result of an operation. If the operation failed only because its caller gave up, this says nothing about the
// store.
func (g *gate) leave(ctx context.Context, began time.Time, o outcome, err error) {
	g.running.Add(-1)
	switch {
	case o == outcomeRefused, o == outcomeFull: // the operation did not reach the store
	case o != outcomeUnavailable && o != outcomeAmbiguous:
		g.answered.Store(began.UnixNano())
	case ctx.Err() == nil:
		g.suspect(err)
	}
}

// suspect makes watch probe the store, because an operation has failed.
func (g *gate) suspect(err error) {
	select {
	case g.failed <- err:
	default:
	}
}

// watch probes the store if it was not used for a while, or if an operation has failed. If the store answers neither probes nor
// operations, watch shuts the gate until it does. It returns when ctx ends.
func (g *gate) watch(ctx context.Context) {
	for failure := error(nil); ctx.Err() == nil; failure = g.await(ctx) {
		began := g.now()
		if failure != nil || g.silent(began) {
			err := g.probe(ctx)
			if err != nil && ctx.Err() == nil && g.answered.Load() < began.UnixNano() {
				g.shutUntilAnswered(ctx, err)
				continue
			}
		}
		// The store may refuse some operations and answer probes: a disk that is nearly full has room for a small record only.
		var refused *store.RefusedError
		if errors.As(failure, &refused) {
			g.set(&trouble{cause: refused})
		} else {
			g.set(nil)
		}
		if failure != nil {
			_ = clock.Sleep(ctx, retryAfter) // the loop sees the end of ctx
		}
	}
}

// silent reports whether the store should be probed, because it has answered no operation for too long.
func (g *gate) silent(now time.Time) bool {
	since := now.UnixNano() - g.answered.Load()
	return since >= int64(g.idle) || since >= int64(lookEvery) && g.running.Load() > 0
}

// await waits for lookEvery, or until an operation fails. It returns the error of this operation.
func (g *gate) await(ctx context.Context) error {
	timer := time.NewTimer(lookEvery)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case err := <-g.failed:
		return err
	}
	return nil
}

// shutUntilAnswered shuts the gate until the store answers a probe. Each probe begins retryAfter after the one before it, even if
// that one still waits: a store that was frozen may never answer what was sent in this time.
func (g *gate) shutUntilAnswered(ctx context.Context, cause error) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error)
	for g.shut(cause); ; {
		probes.Go(func() {
			select {
			case results <- g.probe(ctx):
			case <-ctx.Done():
			}
		})
		next := time.After(retryAfter)
		for waiting := true; waiting; {
			select {
			case err := <-results:
				if err == nil {
					g.set(nil)
					return
				}
				g.shut(err)
			case <-next:
				waiting = false
			case <-ctx.Done():
				return
			}
		}
	}
}

// shut makes all operations fail with an error that says why.
func (g *gate) shut(cause error) {
	t := &trouble{cause: cause}
	var refused *store.RefusedError
	if errors.As(cause, &refused) {
		t.shut = refused
	} else {
		t.shut = fmt.Errorf("%w: %v", store.ErrUnavailable, cause) // not %w: an operation that was not sent is never ambiguous
	}
	g.set(t)
}

// set opens the gate if t is nil. Only the goroutine of watch may call it.
func (g *gate) set(t *trouble) {
	if old := g.trouble.Swap(t); old != nil || t != nil {
		g.report()
	}
	if t == nil && !g.opened {
		g.opened = true
		close(g.up)
	}
}
