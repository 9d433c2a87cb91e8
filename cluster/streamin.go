package cluster

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// inboundStream is the one stream that may deliver a peer's payloads.
type inboundStream struct {
	cancel context.CancelFunc
	done   chan struct{} // closed once it delivers no more
}

// find returns the member with the given incarnation, or the zero value.
func (s *peerStreams) find(incarnation uint64) streamPeer {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sender, p := range s.peers {
		if sender.Incarnation == incarnation {
			return p
		}
	}
	return streamPeer{}
}

// receive runs the receiving end of a stream until it breaks. It returns at once if the sender is not a member.
func (s *peerStreams) receive(from uint64, conn net.Conn) {
	p := s.find(from)
	if p.peer == nil {
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	var ticking sync.WaitGroup
	defer ticking.Wait()
	defer conn.Close()
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	stream, err := s.authenticate(p, conn)
	if err != nil {
		return
	}
	defer s.supersede(p.sender, cancel)()
	var sent ticks
	busy := make(chan struct{}, 1)
	ticking.Go(func() {
		defer cancel()
		s.tick(ctx, stream, &sent, busy)
	})
	s.readFrames(ctx, p, stream, &sent, busy)
}

// readFrames delivers a stream's payloads until it ends, and reports if messages may be missing.
func (s *peerStreams) readFrames(ctx context.Context, p streamPeer, in *streamConn, sent *ticks, busy chan struct{}) {
	started := false
	for {
		frame, err := in.read(maxEntryHeader + MaxMessageBytes)
		if err != nil || ctx.Err() != nil {
			break
		}
		switch string(frame) {
		case startFrame:
			started = true
			s.noteStart(p)
			continue
		case gapFrame:
			s.lost()
			continue
		case endFrame:
			return
		}
		// Only the payloads of Send carry a time, and so need frequent ticks. They never share a frame with those of
		// Broadcast, so the first entry decides.
		if proto.Channel(frame[0]) != proto.ChannelMessages {
			signal(busy)
		}
		if s.deliver(p.sender, frame, sent) != nil {
			break
		}
	}
	if started && p.meta.Channels.Has(proto.ChannelMessages) {
		s.noteBreak(p.sender)
	}
}

// authenticate performs the receiver's part of the handshake. The lookup of a new member's key may still be in flight.
func (s *peerStreams) authenticate(p streamPeer, conn net.Conn) (*streamConn, error) {
	ctx, cancel := context.WithTimeout(p.ctx, streamTimeout)
	defer cancel()
	select {
	case <-p.key.known:
		return s.handshake(conn, tls.Server, p.key.public)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// supersede closes the previous stream from a peer and waits for it, which keeps the payloads in order. The caller must
// call release when its own stream has ended.
func (s *peerStreams) supersede(from proto.Sender, cancel context.CancelFunc) (release func()) {
	own := &inboundStream{cancel: cancel, done: make(chan struct{})}
	s.mu.Lock()
	previous := s.inbound[from]
	s.inbound[from] = own
	s.mu.Unlock()
	if previous != nil {
		previous.cancel()
		<-previous.done
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.inbound[from] == own {
			delete(s.inbound, from)
		}
		close(own.done)
	}
}

// tick sends ticks until the stream breaks or ctx is done. busy signals that payloads have arrived.
func (s *peerStreams) tick(ctx context.Context, stream *streamConn, sent *ticks, busy <-chan struct{}) {
	idle := time.NewTimer(idleTick)
	defer idle.Stop()
	for {
		sent.add(s.now())
		idle.Reset(clock.UntilTick(idleTick))
		if stream.write(stream.newFrame()) != nil || clock.Sleep(ctx, busyTick) != nil {
			return
		}
		select {
		case <-busy:
		case <-idle.C:
		case <-ctx.Done():
			return
		}
	}
}

// deliver passes the payloads in a frame to their handlers. It is the inverse of appendEntry.
func (s *peerStreams) deliver(from proto.Sender, frame []byte, sent *ticks) error {
	for len(frame) > 0 {
		channel := proto.Channel(frame[0])
		tick, n := binary.Uvarint(frame[1:])
		if n <= 0 {
			return errFrame
		}
		frame = frame[1+n:]
		length, n := binary.Uvarint(frame)
		if n <= 0 || length > uint64(len(frame)-n) {
			return errFrame
		}
		frame = frame[n:]
		if handle := s.handlers[channel]; handle != nil {
			if channel != proto.ChannelMessages {
				s.received.Add(1)
			}
			handle(from, frame[:length:length], sent.time(tick))
		}
		frame = frame[length:]
	}
	return nil
}
