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
	opened kind = iota // first segment; makes the receiver accept the stream
	data
	finish // FIN: no more segments follow
	reset  // RST: the stream is aborted
)

// maxSegment is the maximum segment size in bytes. Segments are the unit of loss and delay.
const maxSegment = 16 << 10

// segment is a part of a stream.
type segment struct {
	kind  kind
	data  []byte
	begun time.Time // when the segment was first sent
	due   time.Time // arrival time, unless lost
}

// flow is one direction of a stream. It delivers segments in order, retransmitting lost ones.
type flow struct {
	segments []segment
	bytes    int       // total payload of segments
	last     time.Time // when the last segment is due
	tries    int       // failed attempts to deliver the first segment
	epoch    int       // incremented to cancel scheduled deliveries
}

// sendAgain is the initial retransmission timeout, as on Linux. It doubles on each retry.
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
	// Fast retransmit (RFC 8985): until its timeout has expired, a loss is revealed by a later segment that arrives.
	if f.tries == 1 && n.passable(e.link) && n.passable(e.peer.link) {
		if lost, delay := e.link.drawSegment(c); !lost {
			f.tries = 0
			f.epoch++
			e.expect(now.Add(3 * delay))
		}
	}
}

// expect schedules the delivery of the first segment.
func (e *end) expect(due time.Time) {
	epoch := e.sending.epoch
	e.network.at(due, e.link.tie, func(now time.Time) {
		if e.sending.epoch == epoch {
			e.attempt(now)
		}
	})
}

// attempt delivers the first segment, or schedules a retransmission if it is lost.
func (e *end) attempt(now time.Time) {
	f, n := &e.sending, e.network
	first := f.segments[0]
	if lost, _ := e.link.drawSegment(n.conditions); lost || !n.passable(e.link) {
		pause := sendAgain << f.tries
		f.tries++
		if now.Add(pause).Sub(first.begun) > giveUp {
			e.fail(os.NewSyscallError("write", syscall.ETIMEDOUT))
			f.clear()
			if e.peer.keepAlive { // its probes have gone unanswered too
				e.peer.fail(os.NewSyscallError("read", syscall.ETIMEDOUT))
			}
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

// receive processes an incoming segment.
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

// accept hands the stream to the listening node.
func (e *end) accept() {
	if t := e.node.transport; t != nil {
		select {
		case t.streams <- net.Conn(e):
			e.keepAlive = true
			return
		default:
		}
	}
	e.abort(syscall.ECONNRESET)
}
