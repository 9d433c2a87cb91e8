package netsim

import (
	"io"
	"net"
	"os"
	"slices"
	"time"
)

// window is the flow-control window: the unread bytes allowed in each direction before a writer blocks.
const window = 256 << 10

// end is one end of a stream. The network's lock guards it.
type end struct {
	network       *Network
	node          *node
	peer          *end
	link          *link // to the other end
	local, remote net.Addr
	keepAlive     bool // as package net sets it on accepted connections

	readBy, writeBy time.Time
	changed         chan struct{} // closed on any state change; nil if there are no waiters

	arrived  []byte // received, but not read yet
	finished bool   // the peer has closed, and all its data has arrived
	closed   bool   // Close was called on this end
	failed   error  // the error that broke the stream

	sending flow // to the other end
}

var _ net.Conn = (*end)(nil)

// LocalAddr implements net.Conn.
func (e *end) LocalAddr() net.Addr { return e.local }

// RemoteAddr implements net.Conn.
func (e *end) RemoteAddr() net.Addr { return e.remote }

// SetDeadline implements net.Conn.
func (e *end) SetDeadline(t time.Time) error { return e.setDeadlines(&t, &t) }

// SetReadDeadline implements net.Conn.
func (e *end) SetReadDeadline(t time.Time) error { return e.setDeadlines(&t, nil) }

// SetWriteDeadline implements net.Conn.
func (e *end) SetWriteDeadline(t time.Time) error { return e.setDeadlines(nil, &t) }

func (e *end) setDeadlines(read, write *time.Time) error {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	if e.closed {
		return e.fault("set", net.ErrClosed)
	}
	if read != nil {
		e.readBy = *read
	}
	if write != nil {
		e.writeBy = *write
	}
	e.notify()
	return nil
}

// Read implements net.Conn.
func (e *end) Read(p []byte) (int, error) {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	for {
		switch err := e.state(e.readBy); {
		case err != nil:
			return 0, e.fault("read", err)
		case len(p) == 0:
			return 0, nil
		case len(e.arrived) > 0:
			n := copy(p, e.arrived)
			if e.arrived = e.arrived[n:]; len(e.arrived) == 0 {
				e.arrived = nil
			}
			e.peer.notify() // the window has opened
			return n, nil
		case e.finished:
			return 0, io.EOF
		}
		e.wait(e.readBy)
	}
}

// Write implements net.Conn.
func (e *end) Write(p []byte) (int, error) {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	written := 0
	for {
		if err := e.state(e.writeBy); err != nil {
			return written, e.fault("write", err)
		}
		if written == len(p) {
			return written, nil
		}
		room := window - e.sending.bytes - len(e.peer.arrived)
		if n := min(len(p)-written, maxSegment, room); n > 0 {
			e.transmit(segment{kind: data, data: slices.Clone(p[written : written+n])}, time.Now())
			e.network.counts.StreamBytesSent += uint64(n)
			e.network.counts.SegmentsSent++
			written += n
			continue
		}
		e.wait(e.writeBy)
	}
}

// Close implements net.Conn. Data already written is still delivered, but as in TCP, closing with unread data resets
// the stream.
func (e *end) Close() error {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	if e.closed {
		return e.fault("close", net.ErrClosed)
	}
	e.closed = true
	delete(e.node.ends, e)
	e.notify()
	switch {
	case e.failed != nil:
	case len(e.arrived) > 0:
		e.arrived = nil
		e.sending.clear()
		e.transmit(segment{kind: reset}, time.Now())
	default:
		e.transmit(segment{kind: finish}, time.Now())
	}
	return nil
}

// state returns the error that a read or write would fail with now, or nil.
func (e *end) state(deadline time.Time) error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return os.ErrDeadlineExceeded
	default:
		return e.failed
	}
}

// wait blocks until the stream changes or the deadline passes, releasing the network's lock meanwhile.
func (e *end) wait(deadline time.Time) {
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	changed := e.changed
	e.network.mu.Unlock()
	defer e.network.mu.Lock()
	if deadline.IsZero() {
		<-changed
		return
	}
	expired := time.NewTimer(time.Until(deadline))
	defer expired.Stop()
	select {
	case <-changed:
	case <-expired.C:
	}
}

// notify wakes all goroutines in wait.
func (e *end) notify() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

// fail breaks this end of the stream without notifying the peer.
func (e *end) fail(err error) {
	if e.failed != nil {
		return
	}
	e.failed = err
	e.arrived = nil
	e.sending.clear()
	delete(e.node.ends, e)
	e.notify()
}

// abort breaks this end of the stream and sends a reset to the peer.
func (e *end) abort(err error) {
	if e.failed == nil {
		e.fail(err)
		e.transmit(segment{kind: reset}, time.Now())
	}
}

// fault wraps an error in a net.OpError, as package net does.
func (e *end) fault(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: e.local, Addr: e.remote, Err: err}
}
