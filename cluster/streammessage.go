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
)

// Broadcast sends payload to the handlers of [proto.ChannelMessages], and returns the number of connected peers that
// have one. Delivery is at most once and in the order of the calls. The caller must not modify payload afterwards.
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
