package session

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"klatch/proto"
)

// This file keeps slow uploads from holding a session lock. A browser may stall while it sends a request's body, as
// when a phone loses its signal. That must not block the session's other requests.

const (
	// earlyBody is the largest request body, in bytes, that the middleware buffers before locking the session.
	earlyBody = 64 << 10
	// maxStall is how long an upload may stall before its request releases the lock.
	maxStall = time.Second
)

// readEarly reads a small request body into memory before the session is locked, so that a browser that sends slowly
// cannot hold the lock. A body of unknown length is not read, because it may be a stream whose sender waits for a
// response before it sends more.
func readEarly(r *http.Request) {
	if _, done := r.Body.(*readBody); done || r.ContentLength <= 0 || r.ContentLength > earlyBody {
		return
	}
	text, err := io.ReadAll(r.Body)
	if err == nil {
		err = io.EOF
	}
	r.Body = &readBody{Reader: bytes.NewReader(text), Closer: r.Body, err: err}
}

// readBody is a request body buffered by readEarly.
type readBody struct {
	io.Reader
	io.Closer
	err error // returned after the last byte
}

// Read implements io.Reader.
func (b *readBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		err = b.err
	}
	return n, err
}

// lockedUpload wraps the body of a request that holds its session's lock. It releases the lock while the browser has
// stopped sending the body.
type lockedUpload struct {
	io.ReadCloser
	ctx     context.Context
	current *requestState

	reading bool          // a Read is in progress; current.mu guards reading and yielded
	yielded proto.Version // the session's version when yield released the lock; zero while the lock is held
}

// watchUpload wraps a body that is large or of unknown length in a lockedUpload, which releases the session's lock
// while the browser has stopped sending. A small body needs no wrapper, because readEarly has buffered it.
func (c *requestState) watchUpload(r *http.Request) {
	if r.ContentLength < 0 || r.ContentLength > earlyBody {
		r.Body = &lockedUpload{ReadCloser: r.Body, ctx: r.Context(), current: c}
	}
}

// Read implements io.Reader.
func (u *lockedUpload) Read(p []byte) (int, error) {
	u.setReading(true)
	stalled := time.AfterFunc(maxStall, u.yield)
	n, err := u.ReadCloser.Read(p)
	stalled.Stop()
	u.setReading(false)
	return n, err
}

func (u *lockedUpload) setReading(reading bool) {
	c := u.current
	c.mu.Lock()
	defer c.mu.Unlock()
	u.reading = reading
	if !reading && u.yielded != 0 {
		c.lock.lost = u.lockAgain()
		u.yielded = 0
	}
}

// yield is called when a Read has waited for maxStall. It releases the session's lock, so that the session's other
// requests can run.
//
// The lock is not released inside WithLock, or once the handler has read an attribute. Suppose that a handler checks
// the visitor's balance, reads the upload, and then spends the balance. If a stall released the lock, the visitor could
// stall several requests after the check, and each of them would spend the same balance.
func (u *lockedUpload) yield() {
	c := u.current
	c.mu.Lock()
	defer c.mu.Unlock()
	if !u.reading || c.lock.lease == nil || c.session == nil {
		return
	}
	if c.lock.blocks == 0 && !c.session.HasReadAttributes() {
		u.yielded = c.session.Version()
		c.unlock()
	}
}

// lockAgain reacquires the lock when the upload resumes. It fails if the lock cannot be had, or if the handler has used
// the session during the stall and another request has changed it. The caller must hold u.current.mu.
func (u *lockedUpload) lockAgain() (err error) {
	c := u.current
	if c.responded || c.session == nil || c.lock.lease != nil {
		return nil
	}
	// Nothing had been read when yield released the lock. So any read was made without the lock, by another goroutine
	// of the handler.
	readUnlocked := c.session.HasReadAttributes()
	c.lock.lease, err = c.db.Lock(u.ctx, c.session, c.response(0))
	outdated := err == nil && readUnlocked && c.session.Version() != u.yielded
	if outdated || errors.Is(err, ErrConflict) {
		err = fmt.Errorf("%w: another request modified the session", ErrLockLost)
	}
	if err == nil {
		return nil
	}
	// The handler keeps running without the lock, and cannot save. Empty its session, as after a failed load, so that
	// it cannot act on a value such as a balance, which it could no longer debit.
	c.session.Hide()
	c.failLoad(fmt.Errorf("relocking the session after the upload stalled for %s: %w", maxStall, err))
	return c.loadErr
}
