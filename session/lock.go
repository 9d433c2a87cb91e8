package session

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/sessiondb"
)

// maxHold is how long a request may hold its session's lock. A handler that hangs must not lock its user out for good.
const maxHold = 5 * time.Minute

// Lock acquires the session's cluster-wide lock, waiting if another request holds it. Lock also reloads the session, so
// read its values again afterwards. The lock is released by [Current.Save], when the response starts, or after five
// minutes. Read the request body before calling Lock, so that a slow client cannot hold the lock.
//
// If the request has unsaved changes, Lock checks them for conflicts as a save would, and applies them to the reloaded
// session, still unsaved. If they lose to a concurrent request, the result is also that of a save: the changes of a GET
// or HEAD are usually discarded, and for a method such as POST, Lock usually fails with [ErrConflict].
//
// Lock does nothing if the request already holds the lock. It also does nothing if the session has never been saved,
// because no other request can use such a session. Lock fails with [ErrLocked], [ErrGone], [ErrConflict],
// [ErrReadOnly], [ErrLate], [ErrLockLost], [ErrNoMiddleware] or a store error.
func (cur *Current) Lock(ctx context.Context) (err error) {
	c := stateOf(cur)
	if err := c.Load(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.responded:
		return ErrLate
	case c.readOnly:
		return ErrReadOnly
	case c.lock.lost != nil:
		return c.lock.lost
	case c.lock.lease != nil, c.session == nil, !c.session.Saved():
		return nil
	}
	if c.lock.lease, err = c.db.Lock(ctx, c.session, c.response(http.StatusOK)); err != nil {
		return fmt.Errorf("locking the session: %w", err)
	}
	return nil
}

// blockKey is a key in the context that WithLock passes to its block. The value is a semaphore, which lets one nested
// call of WithLock run at a time.
type blockKey struct{ *requestState }

// WithLock calls [Current.Lock], runs block, saves the session and releases the lock. If the request already held the
// lock before the call, as on a locked path, WithLock does not release the lock.
//
// The session is saved even if block returns an error, because block may have spent a token or counted a failed
// attempt. If block panics, the lock is released without a save. WithLock returns the errors of Lock, block and
// [Current.Save].
//
// block must not start the response, which releases the lock and discards later changes.
//
// Concurrent calls in one request take turns. A nested call must be given the context that block has received.
func (cur *Current) WithLock(ctx context.Context, block func(context.Context) error) error {
	c := stateOf(cur)
	turn := c.blockTurn(ctx)
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return fmt.Errorf("waiting for another locked block of this request: %w", context.Cause(ctx))
	}
	release := c.enterBlock()
	defer c.leaveBlock(release)
	if err := c.Lock(ctx); err != nil {
		return err
	}
	err := block(context.WithValue(ctx, blockKey{c}, make(chan struct{}, 1)))
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(err, c.saveNow(ctx, release))
}

// blockTurn returns the semaphore that a call of WithLock must acquire. A nested call gets the semaphore that the
// enclosing WithLock has put into ctx. An outermost call gets the request's semaphore, outerTurn.
func (c *requestState) blockTurn(ctx context.Context) chan struct{} {
	if turn, nested := ctx.Value(blockKey{c}).(chan struct{}); nested {
		return turn
	}
	c.lock.outerOnce.Do(func() { c.lock.outerTurn = make(chan struct{}, 1) })
	return c.lock.outerTurn
}

// enterBlock counts a call of WithLock as in progress. It reports whether that call must release the lock at its end,
// which is the case if the request does not hold the lock yet.
func (c *requestState) enterBlock() (release bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lock.blocks++
	return c.lock.lease == nil
}

func (c *requestState) leaveBlock(release bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lock.blocks--
	if release {
		c.unlock()
	}
}

// limitHold releases the session's lock once the request has held it for maxHold, and makes the request's next save
// fail with ErrLockLost. The caller must hold c.mu.
func (c *requestState) limitHold(now time.Time) {
	switch {
	case c.lock.lease == nil:
	case c.lock.since.IsZero():
		c.lock.since = now
	case now.Sub(c.lock.since) >= maxHold:
		c.lock.lost = fmt.Errorf("%w: the request has held it for %s", ErrLockLost, maxHold)
		lease := c.lock.lease
		c.db.InFlight.Background(sessiondb.SaveTimeout, func(ctx context.Context) {
			_ = lease.Release(ctx) // on failure the lease expires
		})
	}
}
