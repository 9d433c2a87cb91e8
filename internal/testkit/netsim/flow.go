package netsim

import (
	"net"
	"os"
	"syscall"
	"time"
)

// kind is the type of a segment.
type kind uint8

const (
	opened kind = iota // the first segment of a stream: the node that receives it must accept the stream
	data
	finish // the sender has closed the stream; no segment follows
	reset  // the stream is broken
)

// maxSegment is the largest size of a segment, in bytes. A segment is lost or delayed as a whole.
const maxSegment = 16 << 10

// segment is a part of a stream.
type segment struct {
	kind  kind
	data  []byte
	begun time.Time // when the segment was first sent
	due   time.Time // when the segment arrives, unless it is lost
}

// flow is one direction of a stream. Its segments arrive in order. A lost segment is sent again until it arrives.
type flow struct {
	segments []segment
	bytes    int       // in all segments
	last     time.Time // when the last segment is due
	tries    int       // failed attempts to deliver the first segment
	epoch    int       // grows with each clear; appointments with an older epoch do nothing, because their segments were removed
}

// sendAgain is the pause before a lost segment is sent again. Each pause is twice as long as the one before. Linux also
// begins with 200 ms.
const sendAgain = 200 * time.Millisecond

func (f *flow) clear() {
	f.segments, f.bytes, f.tries = nil, 0, 0
	f.epoch++
}

// transmit sends a segment. The caller must hold the network's lock, here and in all functions below.
func (e *end) transmit(s segment, now time.Time) {
	f, n := &e.sending, e.network
	c := n.conditions
	s.begun, s.due = now, now.Add(c.delay(&e.link.streams))
	if s.due.Before(f.last) {
		s.due = f.last
	}
	f.last = s.due
	f.segments = append(f.segments, s)
	f.bytes += len(s.data)
	if len(f.segments) == 1 {
		e.expect(s.due)
	}
}

// expect adds the appointment that delivers the first segment.
func (e *end) expect(due time.Time) {
	epoch := e.sending.epoch
	e.network.at(due, e.link.tie, func(now time.Time) {
		if e.sending.epoch == epoch {
			e.attempt(now)
		}
	})
}

// attempt delivers the first segment. If the segment is lost, attempt adds an appointment for the next try.
func (e *end) attempt(now time.Time) {
	f, n := &e.sending, e.network
	first := f.segments[0]
	if lost, _ := e.link.drawSegment(n.conditions); lost || !n.passable(e.link) {
		pause := sendAgain << f.tries
		f.tries++
		if now.Add(pause).Sub(first.begun) > giveUp {
			e.fail(os.NewSyscallError("write", syscall.ETIMEDOUT))
			f.clear()
			return
		}
		e.expect(now.Add(pause))
		return
	}
	f.tries = 0
	f.bytes -= len(first.data)
	f.segments[0] = segment{}
	if f.segments = f.segments[1:]; len(f.segments) > 0 {
		next := f.segments[0].due
		if next.Before(now) {
			next = now
		}
		e.expect(next)
	}
	e.peer.receive(first, now)
}

// receive processes a segment that has arrived.
func (e *end) receive(s segment, now time.Time) {
	if e.failed != nil {
		return
	}
	switch s.kind {
	case opened:
		e.accept()
	case data:
		if e.closed {
			e.sending.clear()
			e.transmit(segment{kind: reset}, now)
			return
		}
		e.arrived = append(e.arrived, s.data...)
		e.network.counts.StreamBytesReceived += uint64(len(s.data))
		e.notify()
	case finish:
		e.finished = true
		e.notify()
	case reset:
		e.fail(os.NewSyscallError("read", syscall.ECONNRESET))
	}
}

// accept passes the stream to the node that was dialled.
func (e *end) accept() {
	if t := e.node.transport; t != nil {
		select {
		case t.streams <- net.Conn(e):
			return
		default:
		}
	}
	e.abort(syscall.ECONNRESET)
}
