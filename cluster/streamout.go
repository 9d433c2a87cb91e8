package cluster

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// The outbox drops its oldest entries beyond either of these limits.
	maxOutboxBytes   = 4 << 20
	maxOutboxEntries = 4096
	// maxEntryHeader is the most that precedes a payload in a frame: the channel, the tick and the length.
	maxEntryHeader = 1 + binary.MaxVarintLen64 + binary.MaxVarintLen32
	// framePause follows each frame that has emptied the queue. A frame costs both nodes a system call and a wake-up,
	// which is far more than a small payload adds to it.
	framePause = 10 * time.Millisecond
	// The backoff of a stream doubles from reopenAfter to maxRedialAfter.
	reopenAfter    = 50 * time.Millisecond
	maxRedialAfter = 2 * time.Second
)

// entry holds the arguments of one call of Send, Broadcast or SendTo.
type entry struct {
	channel proto.Channel
	payload []byte
	at      time.Time
	to      uint64 // the incarnation of the only recipient, or zero
	last    bool   // has no payload, and ends the streams
	unread  int32  // streams that have yet to take it
}

// outbox is a queue that all outbound streams share, each with a position of its own. So its size does not depend on
// the number of peers, and a slow peer loses entries without holding up the others.
type outbox struct {
	pause      time.Duration // after each frame that has emptied the queue
	maxPayload int

	readers atomic.Int32 // open streams; changes under mu
	dropped atomic.Uint64

	mu              sync.Mutex // guards the fields below
	filled, trimmed sync.Cond
	congested       bool    // awaitRoom has timed out, and the queue has not emptied since
	used            bool    // there has been an entry for all peers, which a new stream has missed
	ring            []entry // allocated for the first stream
	first, end      uint64  // the positions of the queued entries
	bytes           int
}

func (o *outbox) init(pause time.Duration, maxPayload int) {
	o.pause = pause
	o.maxPayload = maxPayload
	o.filled.L, o.trimmed.L = &o.mu, &o.mu
}

func (o *outbox) at(position uint64) *entry { return &o.ring[position%maxOutboxEntries] }

// put queues an entry, and returns the number of streams that will take it.
func (o *outbox) put(e entry, backpressure bool) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if backpressure && len(e.payload) <= o.maxPayload {
		o.awaitRoom(len(e.payload))
	}
	o.used = o.used || e.to == 0
	e.unread = o.readers.Load()
	if e.unread == 0 || len(e.payload) > o.maxPayload {
		o.dropped.Add(uint64(e.unread))
		return 0
	}
	for o.end-o.first == maxOutboxEntries || o.bytes+len(e.payload) > maxOutboxBytes {
		o.pop()
	}
	*o.at(o.end) = e
	o.end++
	o.bytes += len(e.payload)
	o.filled.Broadcast()
	return int(e.unread)
}

// pop removes the oldest entry. The caller holds the lock.
func (o *outbox) pop() {
	e := o.at(o.first)
	o.dropped.Add(uint64(e.unread))
	o.bytes -= len(e.payload)
	*e = entry{}
	o.first++
}

// trim removes the entries that all streams have taken. The caller holds the lock.
func (o *outbox) trim() {
	for o.first < o.end && o.at(o.first).unread == 0 {
		o.pop()
	}
	o.congested = o.congested && o.first < o.end
	o.trimmed.Broadcast()
}

// drain passes the entries that are put from now on to send, until send fails or ctx is done. It begins with an empty
// batch, which marks the start. Each further batch holds as many queued entries as fit in a frame. After emptying the
// queue, drain sleeps for o.pause. gap is true if this stream has missed entries before the batch.
func (o *outbox) drain(ctx context.Context, send func(batch []entry, gap bool) error) {
	defer context.AfterFunc(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.filled.Broadcast()
	})()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ring == nil {
		o.ring = make([]entry, maxOutboxEntries)
	}
	o.readers.Add(1)
	next := o.end
	gap := o.used
	var batch []entry
	o.mu.Unlock()
	err := send(nil, gap)
	o.mu.Lock()
	for err == nil && ctx.Err() == nil {
		if next == o.end {
			o.filled.Wait()
			continue
		}
		gap = next < o.first
		batch, next = o.take(batch[:0], next)
		emptied := next == o.end
		o.mu.Unlock()
		err = send(batch, gap)
		clear(batch)
		if err == nil && emptied {
			time.Sleep(o.pause)
		}
		o.mu.Lock()
	}
	for next = max(next, o.first); next < o.end; next++ {
		o.at(next).unread--
		o.dropped.Add(1)
	}
	o.trim()
	o.readers.Add(-1)
}

// take appends a frame's worth of entries to batch, and returns the position after them. The caller holds the lock.
func (o *outbox) take(batch []entry, next uint64) ([]entry, uint64) {
	room := maxFrameBytes
	for next = max(next, o.first); next < o.end; next++ {
		e := o.at(next)
		room -= maxEntryHeader + len(e.payload)
		if room < 0 && len(batch) > 0 { // a large message has its own frame
			break
		}
		e.unread--
		batch = append(batch, *e)
	}
	o.trim()
	return batch, next
}

// keepSending obtains p's key, and then maintains the stream to p. It redials whenever that breaks.
func (s *peerStreams) keepSending(p streamPeer) {
	for pause := reopenAfter; p.ctx.Err() == nil && !s.leaving.Load(); pause = min(2*pause, maxRedialAfter) {
		if s.lookUp(p) {
			if conn, err := s.dial(p.ctx, p.address(), streamTimeout); err == nil && s.send(p, conn) {
				pause = reopenAfter
			}
		}
		_ = clock.Sleep(p.ctx, pause)
	}
}

// send runs the sending end of a stream until it breaks, and closes conn. It reports whether the handshake succeeded.
func (s *peerStreams) send(p streamPeer, conn net.Conn) (opened bool) {
	ctx, cancel := context.WithCancel(p.ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer conn.Close()
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	stream, err := s.greet(p, conn, kindStream)
	if err != nil {
		return false
	}
	var received ticks
	readTick := func() bool {
		if conn.SetReadDeadline(time.Now().Add(tickTimeout)) != nil {
			return false
		}
		if _, err := stream.read(0); err != nil {
			return false
		}
		received.add(s.now())
		return true
	}
	// The first tick proves that the peer has accepted this node, and delivers no more from earlier connections.
	if !readTick() {
		return false
	}
	reading.Go(func() {
		defer cancel()
		for readTick() {
		}
	})
	// writing is a lock with which the two outboxes take turns, a frame at a time. It is a channel because its holder
	// may block in a write, and a blocked mutex would stop the synctest clock.
	writing := make(chan struct{}, 1)
	if p.meta.Channels.Has(proto.ChannelMessages) {
		reading.Go(func() {
			defer cancel()
			s.messages.drain(ctx, func(batch []entry, gap bool) error {
				writing <- struct{}{}
				defer func() { <-writing }()
				return s.sendMessages(stream, p.sender, batch, gap)
			})
		})
	}
	s.outbox.drain(ctx, func(batch []entry, _ bool) error {
		writing <- struct{}{}
		defer func() { <-writing }()
		return s.sendBatch(stream, p.meta.Channels, batch, &received)
	})
	return true
}

// greet performs the sender's part of the handshake.
func (s *peerStreams) greet(p streamPeer, conn net.Conn, kind byte) (*streamConn, error) {
	hello := greeting{kind: kind, to: p.sender.Incarnation, from: s.self.Incarnation}
	if err := conn.SetDeadline(time.Now().Add(streamTimeout)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(hello.seal(s.guard)); err != nil {
		return nil, err
	}
	return s.handshake(conn, tls.Client, p.key.public)
}

// sendBatch writes the entries of the wanted channels as one frame.
func (s *peerStreams) sendBatch(stream *streamConn, wanted proto.Channels, batch []entry, received *ticks) error {
	frame, count := stream.newFrame(), uint64(0)
	for _, e := range batch {
		if wanted.Has(e.channel) {
			frame = appendEntry(frame, e.channel, received.before(e.at), e.payload)
			count++
		}
	}
	if count == 0 {
		return nil
	}
	if err := stream.write(frame); err != nil {
		s.outbox.dropped.Add(count)
		return err
	}
	s.sent.Add(count)
	return nil
}

// sendMessages writes the entries for a peer as one frame, with the control frames that the batch calls for.
func (s *peerStreams) sendMessages(stream *streamConn, to proto.Sender, batch []entry, gap bool) error {
	control := func(content string) error { return stream.write(append(stream.newFrame(), content...)) }
	if gap {
		if err := control(gapFrame); err != nil {
			return err
		}
	}
	if len(batch) == 0 {
		return control(startFrame)
	}
	frame, count := stream.newFrame(), uint64(0)
	for _, e := range batch {
		if !e.last && (e.to == 0 || e.to == to.Incarnation) {
			frame = appendEntry(frame, e.channel, 0, e.payload)
			count++
		}
	}
	if count > 0 {
		if err := stream.write(frame); err != nil {
			s.messages.dropped.Add(count)
			return err
		}
	}
	if slices.ContainsFunc(batch, func(e entry) bool { return e.last }) {
		return control(endFrame)
	}
	return nil
}

func appendEntry(frame []byte, channel proto.Channel, tick uint64, payload []byte) []byte {
	frame = binary.AppendUvarint(append(frame, byte(channel)), tick)
	return append(binary.AppendUvarint(frame, uint64(len(payload))), payload...)
}
