package cluster

import (
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/platform"
)

const (
	// catchUpWithin is the timeout of CatchUp.
	catchUpWithin = 5 * time.Millisecond
	// catchUpPause suspends CatchUp after a timeout, so that a flood of packets cannot slow down every read.
	catchUpPause = 100 * time.Millisecond
)

// CatchUp waits until the messages that have reached this host are applied, for at most 5 ms. Call it before reading a
// cache. On a busy node, an invalidation and the request that follows it are often found by the same network poll, and
// the request may then be scheduled first.
//
// CatchUp costs a system call, so it does nothing unless [Cluster.Expedite] was called in the minute before now.
func (c *Cluster) CatchUp(now time.Time) {
	if c.opts.Socket != nil && now.UnixNano() < c.catchUpUntil.Load() {
		c.receiver.backlog.await(c.receiver.backlog.inSocket)
	}
}

// backlog counts the messages that have been read from a socket but not yet applied, so that [Cluster.CatchUp] can wait
// for them.
type backlog struct {
	messages atomic.Int32
	drained  atomic.Pointer[chan struct{}] // closed when messages next reaches zero; nil if there is no waiter
	paused   atomic.Bool

	mu      sync.Mutex // guards sockets
	sockets []uintptr  // file descriptors of the inbound bus connections; elements are never overwritten
}

// watch makes await also wait for the messages on conn, until release is called. The caller must read conn through the
// returned reader. Between two reads, the caller may hold messages that are in neither the socket nor the inbox, so the
// backlog is one higher for that time.
func (b *backlog) watch(conn net.Conn) (_ io.Reader, release func()) {
	accepted, ok := conn.(*inbound)
	if !ok { // a simulated connection has no socket to poll
		return conn, func() {}
	}
	socket := accepted.descriptor()
	b.add()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sockets = append(b.sockets, socket)
	return watchedReader{conn, b}, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.sockets = slices.DeleteFunc(slices.Clone(b.sockets), func(s uintptr) bool { return s == socket })
		b.done()
	}
}

type watchedReader struct {
	conn    net.Conn
	backlog *backlog
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.backlog.done()
	defer r.backlog.add()
	return r.conn.Read(p)
}

// inSocket reports whether a watched connection has unread data.
func (b *backlog) inSocket() bool {
	b.mu.Lock()
	sockets := b.sockets
	b.mu.Unlock()
	return platform.Readable(sockets)
}

func (b *backlog) add() { b.messages.Add(1) }

func (b *backlog) done() {
	if b.messages.Add(-1) == 0 {
		if drained := b.drained.Swap(nil); drained != nil {
			close(*drained)
		}
	}
}

// await waits until there are no messages in the socket or the backlog, or for catchUpWithin.
func (b *backlog) await(inSocket func() bool) {
	// Check the socket first. In the other order, a message that is read between the checks would escape both.
	empty := func() bool { return !inSocket() && b.messages.Load() == 0 }
	if b.paused.Load() || empty() {
		return
	}
	timer := time.NewTimer(catchUpWithin)
	defer timer.Stop()
	for drained := b.next(); !empty(); drained = b.next() {
		select {
		case <-drained:
		case <-timer.C:
			if !b.paused.Swap(true) {
				time.AfterFunc(catchUpPause, func() { b.paused.Store(false) })
			}
			return
		}
	}
}

// next returns a channel that is closed when the backlog next becomes empty.
func (b *backlog) next() <-chan struct{} {
	for {
		if drained := b.drained.Load(); drained != nil {
			return *drained
		}
		b.drained.CompareAndSwap(nil, new(make(chan struct{})))
	}
}
