package cluster

import (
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

// CatchUp waits until the datagrams that have reached this host are applied, for at most 5 ms. Call it before reading a
// cache. On a busy node, an invalidation and the request that follows it are often found by the same network poll, and
// the request may then be scheduled first.
//
// CatchUp costs a system call, so it does nothing unless [Cluster.Expedite] was called in the minute before now.
func (c *Cluster) CatchUp(now time.Time) {
	if c.transport != nil && now.UnixNano() < c.catchUpUntil.Load() {
		c.receiver.backlog.await(c.transport.hasDatagram)
	}
}

// hasDatagram reports whether a datagram is waiting in the socket.
func (t *netTransport) hasDatagram() bool { return platform.Readable(t.socket.udpHandle) }

// backlog counts the messages between the socket and the Handler.
type backlog struct {
	messages atomic.Int32
	drained  atomic.Pointer[chan struct{}] // closed when messages next reaches zero; nil if there is no waiter
	paused   atomic.Bool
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
	empty := func() bool { return !inSocket() && b.messages.Load() == 0 } // in the order in which messages move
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
