// Package budget bounds the memory that requests and responses occupy while a node buffers them.
//
// A server reserves bytes before it buffers them. A reservation of n bytes, for an account that already holds h, is
// granted if (h + n) / 2 bytes remain free afterwards. As the budget runs out, large requests and heavy accounts are
// therefore refused first, and no account can hold more than two thirds. This is the dynamic threshold scheme of
// shared-memory switches (Choudhury and Hahne, 1998).
//
// Waits are bounded, so clients that hold bytes and wait for more cannot deadlock.
package budget

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// Tiny is the size up to which a reservation is always granted, without a lock. It is part of the cost of a
	// connection.
	Tiny = 4 << 10
	// Small is the size up to which a reservation does not compete with large ones. See [Reservation.SmallBudget].
	Small = 64 << 10
	// MaxWait is how long [Reservation.Await] waits.
	MaxWait = time.Second
	// scratch is what [Excess] allows for free.
	scratch = 256 << 10
)

// Excess returns how much to reserve for working memory of the given size, such as the decoded form of a request. That
// can be fifty times as large as the request. The first 256 KiB are free, so that ordinary small requests never depend
// on the budget.
func Excess(bytes int) int { return max(bytes-scratch, 0) }

// ErrExhausted reports that a reservation was refused.
var ErrExhausted = errors.New("node overloaded: not enough memory for the request or its response")

// Budget is a number of bytes that all listeners of a node share. It is safe for concurrent use.
type Budget struct {
	limit int64

	mu       sync.Mutex // guards the fields below
	used     int64
	held     map[string]int64 // by account; has no zeros
	shared   map[*byte]*share // by first byte
	waiters  []*waiter        // oldest first
	refusals uint64
}

// waiter is a blocked call of Await.
type waiter struct {
	account string
	bytes   int64
	granted chan struct{}
}

// New returns a budget of limit bytes.
func New(limit int64) *Budget {
	return &Budget{limit: limit, held: map[string]int64{}, shared: map[*byte]*share{}}
}

// Limit returns the size of the budget in bytes. A nil budget is unlimited.
func (b *Budget) Limit() int64 {
	if b == nil {
		return math.MaxInt64
	}
	return b.limit
}

// Stats returns the bytes in use, and how often Await has failed.
func (b *Budget) Stats() (used int64, refusals uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used, b.refusals
}

// take charges n bytes to an account if the rule allows it. The caller holds b.mu.
func (b *Budget) take(account string, n int64) bool {
	if (b.held[account]+n)/2 > b.limit-b.used-n {
		return false
	}
	b.used += n
	b.held[account] += n
	return true
}

// await is like take, but waits for up to MaxWait. The caller holds b.mu, which is released meanwhile.
func (b *Budget) await(ctx context.Context, account string, n int64) bool {
	if n/2 > b.limit-n { // it would not fit even alone
		return false
	}
	w := &waiter{account, n, make(chan struct{})}
	b.waiters = append(b.waiters, w)
	b.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
	case <-time.After(MaxWait):
	}
	b.mu.Lock()
	i := slices.Index(b.waiters, w)
	if i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	}
	return i < 0
}

// release returns n bytes of an account, and passes them on to the waiters that now fit. The caller holds b.mu.
func (b *Budget) release(account string, n int64) {
	b.used -= n
	b.held[account] -= n
	if b.held[account] == 0 {
		delete(b.held, account)
	}
	b.waiters = slices.DeleteFunc(b.waiters, func(w *waiter) bool {
		fits := b.take(w.account, w.bytes)
		if fits {
			close(w.granted)
		}
		return fits
	})
}

// Reservation holds bytes of a budget until Release, after which it can be used again. It is not safe for concurrent
// use.
type Reservation struct {
	// Budget is the source of the bytes. If it is nil, every size is granted.
	Budget *Budget
	// SmallBudget takes the place of Budget up to the size Small. If it is nil, those sizes are granted.
	SmallBudget *Budget
	// Account is who is charged, usually a tenant. A change takes effect after the next Release.
	Account string

	from    *Budget
	charged string
	bytes   int64
}

// Held reports whether r holds any bytes.
func (r *Reservation) Held() bool { return r.bytes > 0 }

// Bytes returns the size of r.
func (r *Reservation) Bytes() int { return int(r.bytes) }

// Grow extends r to at least total bytes, and reports whether it could. It does not wait.
func (r *Reservation) Grow(total int) bool {
	b := r.source(total)
	return b == nil || r.extend(b, total, b.take)
}

// Await is like Grow, but waits for up to [MaxWait], or until ctx is done. It returns [ErrExhausted] on failure. The
// caller must not have buffered the bytes yet, since the number of waiters is not limited.
func (r *Reservation) Await(ctx context.Context, total int) error {
	b := r.source(total)
	if b == nil {
		return nil
	}
	granted := r.extend(b, total, func(account string, n int64) bool {
		if b.take(account, n) || b.await(ctx, account, n) {
			return true
		}
		b.refusals++
		return false
	})
	if !granted {
		return ErrExhausted
	}
	return nil
}

// source returns the budget that must grant total bytes, or nil if none has to.
func (r *Reservation) source(total int) *Budget {
	switch {
	case int64(total) <= max(r.bytes, Tiny):
		return nil
	case total <= Small:
		return r.SmallBudget
	}
	return r.Budget
}

// extend calls take, with b locked, for the bytes that r lacks. If r has outgrown another budget, it moves to b.
func (r *Reservation) extend(b *Budget, total int, take func(account string, n int64) bool) bool {
	if !r.Held() {
		r.charged = r.Account
	}
	missing := int64(total)
	if b == r.from {
		missing -= r.bytes
	}
	b.mu.Lock()
	granted := take(r.charged, missing)
	b.mu.Unlock()
	if !granted {
		return false
	}
	if b != r.from {
		r.Release()
	}
	r.from = b
	r.bytes = int64(total)
	return true
}

// Shrink returns the bytes of r that exceed total.
func (r *Reservation) Shrink(total int) {
	if surplus := r.bytes - int64(total); surplus > 0 {
		r.from.mu.Lock()
		defer r.from.mu.Unlock()
		r.from.release(r.charged, surplus)
		r.bytes -= surplus
	}
}

// Release returns all bytes of r.
func (r *Reservation) Release() { r.Shrink(0) }
