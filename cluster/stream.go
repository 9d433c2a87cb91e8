package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/concurrency/task"
	"klatch/proto"
)

// MaxPayloadBytes is the size of the largest payload that [Cluster.Send] accepts.
const MaxPayloadBytes = maxFrameBytes - maxEntryHeader

// A ChannelHandler receives the payloads of one channel. Calls for one sender are sequential, and calls for different
// senders are concurrent. It must not retain payload. While it runs, the sender queues and then drops payloads.
//
// before is a time on this node's clock that precedes the time that the sender passed to [Cluster.Send]. It is usually
// up to 100 ms earlier, and up to a second if the stream was idle. It is zero if no such time is known.
type ChannelHandler func(from proto.Sender, payload []byte, before time.Time)

// Send sends payload to every connected peer that has a handler for the channel. It never blocks. Delivery is at most
// once and in the order of the calls, and a loss is not reported. The caller must not modify payload afterwards.
//
// at is optional. It must be a reading of [Options.Now], and may be long past; see [ChannelHandler].
func (c *Cluster) Send(channel proto.Channel, payload []byte, at time.Time) {
	c.peerStreams.outbox.put(entry{channel: channel, payload: payload, at: at}, false)
}

// Streaming reports whether any peer is connected. If not, Send does nothing. A call takes a few nanoseconds.
func (c *Cluster) Streaming() bool { return c.peerStreams.outbox.readers.Load() > 0 }

// StreamStats describes the streams. Payloads are counted once per peer. Except where noted, the counts exclude
// [proto.ChannelMessages].
type StreamStats struct {
	Peers         int    // peers to which a stream is open
	Sent, Dropped uint64 // payloads written to a stream, or dropped because it was congested or broken
	Received      uint64
	// MessagesDropped is Dropped for [proto.ChannelMessages].
	MessagesDropped uint64
}

// peerStreams maintains a stream to and from each peer. See the package documentation for the protocol.
type peerStreams struct {
	self     proto.Sender
	now      func() time.Time
	handlers map[proto.Channel]ChannelHandler
	lost     func() // Services.MessagesLost
	guard    *guard
	dial     dialFunc

	certificate tls.Certificate
	storeID     func() string
	peerKey     func(context.Context, proto.Sender) (ed25519.PublicKey, error)
	lookingUp   chan struct{} // a lock that serializes the calls of peerKey

	outbox   outbox // for Send
	messages outbox // for Broadcast and SendTo
	tasks    task.Group
	leaving  atomic.Bool // streams that end are not opened again

	sent, received atomic.Uint64

	mu      sync.Mutex // guards the fields below
	closed  bool
	peers   map[proto.Sender]streamPeer
	inbound map[proto.Sender]*inboundStream
	broken  map[proto.Sender]bool // peers that may be broadcasting while their stream is down
}

// streamPeer is the state of the streams to and from one member. peerStreams.restart replaces it.
type streamPeer struct {
	*peer
	key    *pinnedKey      // kept by peerStreams.restart
	ctx    context.Context // canceled to close the streams in both directions
	cancel context.CancelFunc

	opening context.Context // done once the first frame has arrived, or after openWithin
	opened  context.CancelFunc

	client *privateClient // nil before the first private call
}

func (c *Cluster) newPeerStreams() *peerStreams {
	s := &peerStreams{
		self: c.self, now: c.now, guard: c.guard, dial: c.conns.dial,
		storeID:   func() string { return c.meta.Load().StoreID },
		lookingUp: make(chan struct{}, 1),
		peers:     map[proto.Sender]streamPeer{}, inbound: map[proto.Sender]*inboundStream{},
		broken: map[proto.Sender]bool{},
	}
	s.outbox.init(framePause, MaxPayloadBytes)
	s.messages.init(0, MaxMessageBytes)
	return s
}

// track starts maintaining the streams of a new peer. It never blocks.
func (s *peerStreams) track(p *peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peerKey != nil {
		s.trackLocked(p, &pinnedKey{known: make(chan struct{})})
	}
}

func (s *peerStreams) trackLocked(p *peer, key *pinnedKey) {
	if old, ok := s.peers[p.sender]; ok {
		old.cancel()
	}
	if s.closed {
		return
	}
	tracked := streamPeer{peer: p, key: key}
	tracked.ctx, tracked.cancel = context.WithCancel(context.Background())
	tracked.opening, tracked.opened = context.WithTimeout(tracked.ctx, openWithin)
	s.peers[p.sender] = tracked
	if len(s.handlers) > 0 && p.meta.Channels != 0 {
		s.tasks.Go(func() { s.keepSending(tracked) })
	}
}

// leave closes the streams of a former member.
func (s *peerStreams) leave(peer proto.Sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, ok := s.peers[peer]; ok {
		p.cancel()
		delete(s.peers, peer)
	}
}

// restart closes all streams, so that the peers have to authenticate again. Their public keys are kept, so this works
// without the store.
func (s *peerStreams) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restartLocked()
}

func (s *peerStreams) restartLocked() {
	for _, p := range s.peers {
		s.trackLocked(p.peer, p.key)
	}
}

// close closes all streams and waits for their goroutines.
func (s *peerStreams) close() {
	s.mu.Lock()
	s.closed = true
	s.restartLocked()
	s.mu.Unlock()
	s.tasks.Close()
}

func (s *peerStreams) stats() StreamStats {
	return StreamStats{
		Peers: int(s.outbox.readers.Load()), Sent: s.sent.Load(), Dropped: s.outbox.dropped.Load(),
		Received:        s.received.Load(),
		MessagesDropped: s.messages.dropped.Load(),
	}
}
