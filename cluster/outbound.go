package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// maxUnsentBytes bounds the frames that wait for one peer: several seconds' worth under load. The frame of a batch
	// is shared by all peers.
	maxUnsentBytes = 4 << 20
	// writeWithin is how long a full socket may hold up a sender, once for each period of congestion.
	writeWithin = 2 * time.Millisecond
)

// outbound is the sending end of one bus connection, from before it is dialed until it breaks. It writes frames in
// order, and is safe for concurrent use.
//
// A sender that finds the connection idle writes its frame itself, which saves waking a goroutine per peer and lets
// [Cluster.Flush] know that the frame has left. Otherwise the frame is queued for run. The right to write is held by
// one goroutine at a time, and is passed on through idle or backlogged.
type outbound struct {
	ctx   context.Context // done once the connection has broken or could not be opened
	abort context.CancelFunc

	idle       chan net.Conn // holds the connection while no frame is queued or being written
	backlogged chan struct{} // passes the connection to run

	mu     sync.Mutex // guards the fields below
	queue  net.Buffers
	queued int // bytes
}

func newOutbound(ctx context.Context) *outbound {
	o := &outbound{idle: make(chan net.Conn, 1), backlogged: make(chan struct{}, 1)}
	o.ctx, o.abort = context.WithCancel(ctx)
	return o
}

// send writes or queues a frame, without waiting for the peer. It drops the frame and returns false if the queue is
// full. The caller must not modify frame afterwards.
func (o *outbound) send(frame []byte) bool {
	o.mu.Lock()
	select {
	case conn := <-o.idle:
		o.mu.Unlock()
		o.write(conn, frame)
		return true
	default:
	}
	defer o.mu.Unlock()
	if o.queued+len(frame) > maxUnsentBytes {
		return false
	}
	o.queue = append(o.queue, frame)
	o.queued += len(frame)
	return true
}

// sendWhenIdle waits until the queue is empty, and then writes a frame. However many such frames are waiting, they
// cannot fill the queue, and a queued frame waits for at most one of them.
func (o *outbound) sendWhenIdle(ctx context.Context, frame []byte) error {
	select {
	case conn := <-o.idle:
		o.write(conn, frame)
		return nil
	case <-o.ctx.Done():
		return ErrUnreachable
	case <-ctx.Done():
		return ctx.Err()
	}
}

// write writes as much of frame as the socket accepts, leaves the rest to run, and releases conn.
func (o *outbound) write(conn net.Conn, frame []byte) {
	_ = conn.SetWriteDeadline(time.Now().Add(writeWithin)) // fails only if Write does
	n, err := conn.Write(frame)
	_ = conn.SetWriteDeadline(time.Time{})
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		o.abort()
		return
	}
	o.release(conn, frame[n:])
}

// release gives up the right to write. unwritten is the rest of a partly written frame, if any.
func (o *outbound) release(conn net.Conn, unwritten []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(unwritten) > 0 {
		o.queue = slices.Insert(o.queue, 0, unwritten)
		o.queued += len(unwritten)
	}
	if len(o.queue) > 0 {
		signal(o.backlogged)
	} else {
		o.idle <- conn
	}
}

// run writes the queued frames until the connection breaks or is aborted. It closes conn.
func (o *outbound) run(conn net.Conn) {
	var watching sync.WaitGroup
	defer watching.Wait()
	defer o.abort()
	context.AfterFunc(o.ctx, func() { conn.Close() })
	watching.Go(func() {
		_, _ = conn.Read(make([]byte, 1)) // the peer sends nothing, so this returns when the connection ends
		o.abort()
	})
	for {
		o.release(conn, nil)
		select {
		case <-o.backlogged:
		case <-o.ctx.Done():
			return
		}
		o.mu.Lock()
		frames := o.queue
		o.queue = nil
		o.queued = 0
		o.mu.Unlock()
		if _, err := frames.WriteTo(conn); err != nil {
			return
		}
	}
}
