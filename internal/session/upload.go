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

// This file keeps slow uploads from locking a session. A client may stop sending in the middle of a request, for example in a
// tunnel. Other requests of the session must not wait for it.

const (
	// earlyBody is the size in bytes up to which the middleware reads the body of a request before it locks the session.
	earlyBody = 64 << 10
	// maxStall is how long a client may send nothing before its request gives back the lock.
	maxStall = time.Second
)

// readEarly reads a small body. The handler then gets it from memory. A body of unknown length may be a dialogue, in which the
// client waits for an answer before it goes on, so readEarly does not read it.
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

// readBody is a body that was read early.
type readBody struct {
	*bytes.Reader
	io.Closer
	err error // what the handler gets after the last byte
}

// Read implements io.Reader.
func (b *readBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		err = b.err
	}
	return n, err
}

// WriteTo implements io.WriterTo.
func (b *readBody) WriteTo(w io.Writer) (int64, error) {
	n, err := b.Reader.WriteTo(w)
	if err == nil && !errors.Is(b.err, io.EOF) {
		err = b.err
	}
	return n, err
}

// lockedUpload is the body of a request that has locked its session. While the client sends nothing, the request does not have the
// lock.
type lockedUpload struct {
	io.ReadCloser
	ctx     context.Context
	current *Current

	reading bool          // guarded by current.mu, like the next field
	yielded proto.Version // the version that the session had when the request gave back the lock; zero if it has the lock
}

// watchUpload makes the request give back its lock while the client sends nothing. A small body has arrived already.
func (c *Current) watchUpload(r *http.Request) {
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
		c.lockErr = u.lockAgain()
		u.yielded = 0
	}
}

// yield gives back the lock if the client still sends nothing.
func (u *lockedUpload) yield() {
	c := u.current
	c.mu.Lock()
	defer c.mu.Unlock()
	if u.reading && c.lease != nil {
		u.yielded = c.session.Version()
		c.unlock()
	}
}

// lockAgain gets the lock back when the client goes on. If the handler has read the session before, and another request has changed
// it since, the handler must not save: its changes may depend on old values.
func (u *lockedUpload) lockAgain() (err error) {
	c := u.current
	if c.over || c.session == nil {
		return nil
	}
	if c.lease, err = c.manager.Locker().lock(u.ctx, c.session); err != nil {
		return fmt.Errorf("locking the session again after the client had sent nothing for %s: %w", maxStall, err)
	}
	if c.used && c.session.Version() != u.yielded {
		return fmt.Errorf("%w: the client sent nothing for %s, and another request has changed the session meanwhile", ErrLeaseLost, maxStall)
	}
	return nil
}
