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

// Lock acquires the session's cluster-wide lock, waiting if another request holds it. The session then shows the latest
// stored state, so read its values again. The lock is released by [Current.Save], when the response starts, or
// after five minutes. Read the request body first, so that a slow client cannot hold the lock.
//
// Changes from before the call are validated as by a save. They stay on top of the latest state unless they have lost
// a race. Those of a GET or HEAD are then discarded, and others may make Lock fail.
//
// Lock does nothing if the request already holds the lock, or if the session has never been saved, because no other
// request can know it yet. It fails with [ErrLocked], [ErrGone], [ErrConflict], [ErrReadOnly], [ErrLate],
// [ErrLockLost], [ErrNoMiddleware] or a store error.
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

// blockKey marks the context of a locked block. Its value is the semaphore on which nested blocks take turns.
type blockKey struct{ *requestState }

// WithLock calls [Current.Lock], runs block, saves the session and releases the lock. The request then goes on
// unlocked. If it held the lock before, as on a locked path, it keeps it.
//
// The session is saved even if block returns an error, because it may have spent a token or counted a failed attempt.
// If block panics, the lock is only released. WithLock returns the errors of Lock, block and [Current.Save].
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

// blockTurn returns the semaphore that a block must acquire: that of the enclosing block in ctx, or else the request's.
func (c *requestState) blockTurn(ctx context.Context) chan struct{} {
	if turn, nested := ctx.Value(blockKey{c}).(chan struct{}); nested {
		return turn
	}
	c.lock.outerOnce.Do(func() { c.lock.outerTurn = make(chan struct{}, 1) })
	return c.lock.outerTurn
}

// enterBlock begins a locked block, and reports whether the lock is that block's to release.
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

// limitHold gives up a lock that the request has held for too long. The caller must hold c.mu.
func (c *requestState) limitHold(now time.Time) {
	switch {
	case c.lock.lease == nil:
	case c.lock.since.IsZero():
		c.lock.since = now
	case now.Sub(c.lock.since) >= maxHold:
		c.lock.lost = fmt.Errorf("%w: the request has held it for %s", ErrLockLost, maxHold)
		lease := c.lock.lease
		c.db.Background(sessiondb.SaveTimeout, func(ctx context.Context) {
			_ = lease.Release(ctx) // on failure the lease expires
		})
	}
}
