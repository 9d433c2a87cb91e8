package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"klatch/proto"
)

const (
	// MaxMessageBytes is the size of the largest payload that [Cluster.Broadcast] and [Cluster.SendTo] accept.
	MaxMessageBytes = maxOutboxBytes / 2
	// maxBackpressure is how long Broadcast waits for a slow peer.
	maxBackpressure = 250 * time.Millisecond
	// openWithin is how long AwaitStreams waits for a new member.
	openWithin = 2 * time.Second
	// endWithin is how long a leaving node waits for its last messages to arrive.
	endWithin = 500 * time.Millisecond
)

// Control frames let the receiver detect the loss of messages, that is, of payloads of Broadcast and SendTo. They are
// shorter than any encoded entry, so they cannot be mistaken for one.
const (
	startFrame = ""  // the stream carries the messages from now on
	gapFrame   = "G" // some earlier ones were not sent on this stream
	endFrame   = "E" // there will be no more; the receiver acknowledges it by closing the stream
)

// Broadcast sends payload to the handlers of [proto.ChannelMessages], and returns the number of connected peers that
// have one. Delivery is at most once and in the order of the calls, and [Services.MessagesLost] tells a peer about a
// loss. The calling node must have such a handler too, and must not modify payload afterwards.
//
// Unlike [Cluster.Send], it applies backpressure: it waits for up to 250 ms while the queue is half full. After such a
// timeout, it does not wait again until the queue has emptied, and the slow peer loses the oldest payloads.
func (c *Cluster) Broadcast(payload []byte) (peers int) {
	return c.peerStreams.messages.put(entry{channel: proto.ChannelMessages, payload: payload}, true)
}

// SendTo is like [Cluster.Broadcast] for one peer. It never blocks, so a [ChannelHandler] may call it.
func (c *Cluster) SendTo(peer proto.Sender, payload []byte) {
	c.peerStreams.messages.put(entry{channel: proto.ChannelMessages, payload: payload, to: peer.Incarnation}, false)
}

// AwaitStreams waits until this node receives the broadcasts of the members that it has just met, or until ctx is done.
// It gives up on a member two seconds after meeting it.
func (c *Cluster) AwaitStreams(ctx context.Context) {
	s := c.peerStreams
	s.mu.Lock()
	peers := slices.Collect(maps.Values(s.peers))
	s.mu.Unlock()
	for _, p := range peers {
		if p.meta.Channels.Has(proto.ChannelMessages) {
			select {
			case <-p.opening.Done():
			case <-ctx.Done():
			}
		}
	}
}

// noteStart records that p's messages arrive from now on.
func (s *peerStreams) noteStart(p streamPeer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.broken, p.sender)
	p.opened()
}

// noteBreak calls Services.MessagesLost for a stream that has ended without an endFrame. The peer may keep broadcasting
// while the stream is down, so a second call follows: for the gapFrame if the peer reconnects, or from setRegistered
// once its node record is gone.
func (s *peerStreams) noteBreak(peer proto.Sender) {
	s.mu.Lock()
	s.broken[peer] = true
	s.mu.Unlock()
	s.lost()
}

// setRegistered takes the nodes that are registered in the store, and calls Services.MessagesLost if a peer with a
// broken stream is no longer among them. That peer will not reconnect to report the gap itself.
func (s *peerStreams) setRegistered(alive []proto.Sender) {
	s.mu.Lock()
	before := len(s.broken)
	maps.DeleteFunc(s.broken, func(peer proto.Sender, _ bool) bool { return !slices.Contains(alive, peer) })
	gone := len(s.broken) < before
	s.mu.Unlock()
	if gone {
		s.lost()
	}
}

// silence closes the stream from an unresponsive peer, so that the possible loss of its messages is reported. The
// stream would otherwise just look idle.
func (s *peerStreams) silence(peer proto.Sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, member := s.peers[peer]
	if in := s.inbound[peer]; in != nil && member && p.meta.Channels.Has(proto.ChannelMessages) {
		in.cancel()
	}
}

// endMessages delivers the queued messages and an endFrame, so that the peers do not suspect a loss.
func (s *peerStreams) endMessages(ctx context.Context) {
	if s.handlers[proto.ChannelMessages] == nil {
		return
	}
	s.leaving.Store(true)
	o := &s.messages
	o.put(entry{last: true}, false)
	ctx, cancel := context.WithTimeout(ctx, endWithin)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.trimmed.Broadcast()
	})()
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.readers.Load() > 0 && ctx.Err() == nil {
		o.trimmed.Wait()
	}
}

// awaitRoom implements the backpressure of Broadcast. The caller holds the lock, which is released meanwhile.
func (o *outbox) awaitRoom(bytes int) {
	crowded := func() bool {
		return !o.congested && (o.end-o.first >= maxOutboxEntries/2 || o.bytes+bytes > maxOutboxBytes/2)
	}
	if !crowded() {
		return
	}
	late := false
	defer time.AfterFunc(maxBackpressure, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		late = true
		o.trimmed.Broadcast()
	}).Stop()
	for crowded() {
		if late {
			o.congested = true
			return
		}
		o.trimmed.Wait()
	}
}
