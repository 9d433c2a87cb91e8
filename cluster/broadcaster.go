package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// maxQueued bounds the send queue, in notifications. A full queue takes a few megabytes.
	maxQueued = 16 << 10
	// maxBatchBytes is the size at which a batch is split.
	maxBatchBytes = 16 << 10
)

// heartbeatAfter schedules the first heartbeats after a batch, relative to that batch. If the batch's packet was lost,
// they make TCP retransmit it without waiting 200 ms for a timeout (RFC 8985). After that, heartbeats go out every
// heartbeatEvery.
var heartbeatAfter = [...]time.Duration{25 * time.Millisecond, 100 * time.Millisecond, 400 * time.Millisecond}

const heartbeatEvery = time.Second

// linger is the minimum interval between batches, unless a notification is urgent or a writer calls Flush. Coalescing
// saves CPU under load: a frame costs about 50 µs per peer, regardless of its contents. After an idle period, the
// first notification is sent immediately.
const linger = 20 * time.Millisecond

// broadcaster packs this node's notifications into numbered batches and sends them, along with heartbeats, to every
// live peer. A single goroutine sends; notifications published in the meantime share the next batch.
type broadcaster struct {
	*shared
	relay  *relay
	silent func(proto.Sender) // called when a peer has become unresponsive

	wake chan struct{} // signals pending work
	sent chan struct{} // signals a new batch to Cluster.watchLinks

	mu         sync.Mutex            // guards the fields below
	queue      [][]byte              // encoded notifications
	overflowed bool                  // the queue has dropped notifications since the last round
	urgent     bool                  // a client may be waiting on a queued notification
	lingering  bool                  // run has seen the queue and is waiting for more
	flushed    chan struct{}         // closed after the next round; nil unless Flush is waiting
	overdue    bool                  // the rate limit has refused a Flush; send as soon as it allows
	limit      flushLimit            // rate limit of Flush
	waiters    []*waiter             // Confirm calls waiting on queued notifications
	heartbeats map[proto.Sender]bool // peers due an immediate heartbeat
	acks       map[proto.Sender]bool // peers awaiting an acknowledgement
	leaving    bool                  // the next round sends proto.Leave

	// Owned by the run goroutine.
	spare          [][]byte // the previous queue, for reuse
	lastBatch      time.Time
	lastConfirm    uint64    // number of the last batch that requested an acknowledgement
	lastHeartbeats time.Time // when heartbeats last went to all peers
	step           int       // next index into heartbeatAfter; past the end, heartbeatEvery applies
}

// publish enqueues items without blocking. If w is not nil, w.done is closed once the peers have acknowledged them and
// all earlier items.
func (s *broadcaster) publish(items []proto.Notification, w *waiter) {
	if len(items) == 0 && w == nil {
		return
	}
	if len(s.members.live()) == 0 {
		// There are no peers, but one may be joining and may already know the last sequence number. Skip a number so
		// that it detects a gap. If it is live by the second check, send the items as usual.
		s.seq.Add(1)
		if len(s.members.live()) == 0 && w == nil {
			return
		}
	}
	encoded := make([][]byte, len(items))
	for i, item := range items {
		encoded[i] = proto.EncodeNotification(item)
	}
	s.mu.Lock()
	room := min(maxQueued-len(s.queue), len(encoded))
	s.queue = append(s.queue, encoded[:room]...)
	s.overflowed = s.overflowed || room < len(encoded)
	s.urgent = s.urgent || w != nil || slices.ContainsFunc(items, proto.Notification.Urgent)
	if w != nil {
		s.waiters = append(s.waiters, w)
	}
	known := s.lingering && !s.urgent
	s.mu.Unlock()
	if room < len(encoded) {
		s.stats.add(&s.stats.SendDrops, len(encoded)-room)
	}
	if !known { // otherwise a flush is already scheduled, and a wakeup costs more than encoding an item
		signal(s.wake)
	}
}

// queueHeartbeat schedules an immediate heartbeat to a peer that requested one or has just joined. It never blocks.
func (s *broadcaster) queueHeartbeat(peer proto.Sender) {
	s.mu.Lock()
	s.heartbeats[peer] = true
	s.mu.Unlock()
	signal(s.wake)
}

// queueAck schedules an acknowledgement of all batches applied from peer. It never blocks.
func (s *broadcaster) queueAck(peer proto.Sender) {
	s.mu.Lock()
	s.acks[peer] = true
	s.mu.Unlock()
	signal(s.wake)
}

// sendAcks sends the pending acknowledgements, as heartbeats without an echo. An echo promises that everything this
// node has published so far has been sent (see link). With echoes, every logout would force every node to flush its
// queue to every other.
func (s *broadcaster) sendAcks() {
	s.mu.Lock()
	peers := slices.Collect(maps.Keys(s.acks))
	clear(s.acks)
	s.mu.Unlock()
	for _, sender := range peers {
		if to := s.members.find(sender); to != nil {
			s.sendHeartbeat(outgoing{to: to, heartbeat: proto.Heartbeat{To: sender.Incarnation}})
		}
	}
}

// queueLeave schedules proto.Leave, after the queued notifications. w.done is closed once the peers have acknowledged.
func (s *broadcaster) queueLeave(w *waiter) {
	s.mu.Lock()
	s.leaving = true
	s.urgent = true
	s.waiters = append(s.waiters, w)
	s.mu.Unlock()
	signal(s.wake)
}

// signal wakes the goroutine that receives from wake, a channel with capacity 1. It never blocks.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

func (s *broadcaster) run(stop <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-stop:
			return
		case <-s.wake:
			s.sendAcks()
			if wait := s.lingers(); wait > 0 {
				timer.Reset(min(wait, s.pause()))
				continue
			}
			s.gather()
		case <-timer.C:
		}
		s.round()
		timer.Reset(s.pause())
	}
}

// lingers returns how long the flush may be delayed to collect more notifications.
func (s *broadcaster) lingers() (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.urgent && len(s.heartbeats) == 0 {
		now, interval := s.now(), linger
		if s.overdue {
			interval = s.limit.interval(now, len(s.members.live()))
		}
		wait = s.lastBatch.Add(interval).Sub(now)
	}
	s.lingering = wait > 0
	return wait
}

// pause returns how long run may sleep unless woken.
func (s *broadcaster) pause() time.Duration {
	now := s.now()
	limit := clock.UntilTick(quietCheckEvery)
	if !s.health.quietUntil(now.Add(limit)) {
		limit = pollEvery
	}
	return max(min(s.nextHeartbeats().Sub(now), limit), 0)
}

// nextHeartbeats returns the time of the next heartbeat to all peers.
func (s *broadcaster) nextHeartbeats() time.Time {
	next := s.lastHeartbeats.Add(heartbeatEvery)
	if s.step < len(heartbeatAfter) {
		return earlier(next, s.lastBatch.Add(heartbeatAfter[s.step]))
	}
	return next
}

// round flushes the queue and sends any heartbeats that are due.
func (s *broadcaster) round() {
	now := s.now()
	s.health.account(now)
	s.mu.Lock()
	var requested map[proto.Sender]bool
	if len(s.heartbeats) > 0 {
		requested, s.heartbeats = s.heartbeats, map[proto.Sender]bool{}
	}
	s.mu.Unlock()
	// Draft the heartbeats before taking the queue. An echo promises the peer everything that was published before the
	// echoed heartbeat arrived, and the other order could leave some of that for the next round.
	heartbeats := s.draft(requested, now)

	s.mu.Lock()
	items, overflowed := s.queue, s.overflowed
	flushed, waiters := s.flushed, s.waiters
	leaving := s.leaving
	s.queue = s.spare[:0]
	s.flushed, s.waiters = nil, nil
	s.overflowed, s.leaving = false, false
	s.urgent, s.lingering, s.overdue = false, false, false
	if len(items) > 0 {
		s.limit.spend(now, len(s.members.live()))
	}
	s.mu.Unlock()

	if overflowed {
		s.seq.Add(1) // skip a number for the dropped items, so that peers notice a gap
	}
	s.sendBatches(items, len(waiters) > 0)
	if flushed != nil {
		close(flushed)
	}
	if leaving {
		s.sendAll(proto.EncodeMessage(proto.Leave{Sender: s.self, Last: s.seq.Add(1)}))
	}
	for _, w := range waiters {
		s.health.addWaiter(w, s.seq.Load(), now)
	}
	for _, m := range heartbeats {
		s.sendHeartbeat(m)
	}

	clear(items)
	s.spare = items
}

// draft prepares the heartbeats that are due: to peers that requested one or need polling and, on the nextHeartbeats
// schedule, to all peers.
func (s *broadcaster) draft(requested map[proto.Sender]bool, now time.Time) []outgoing {
	all := !now.Before(s.nextHeartbeats())
	waiting := all && s.health.hasWaiters()
	if all {
		s.lastHeartbeats = now
		s.step++
	}
	var heartbeats []outgoing
	for _, peer := range s.members.live() {
		poll, silent := s.health.wants(peer.sender, now)
		if silent {
			s.silent(peer.sender)
		}
		if poll && s.health.isSilent(peer.sender) && s.conns.reconnect(peer.sender) {
			signal(s.members.search) // the peer may be silent because it has removed this node
		}
		if all || poll || requested[peer.sender] {
			heartbeats = append(heartbeats, s.health.draft(peer, poll || waiting))
		}
	}
	return heartbeats
}

func (s *broadcaster) sendHeartbeat(m outgoing) {
	m.heartbeat.Sender = s.self
	m.heartbeat.Last = s.seq.Load()
	m.heartbeat.Applied = s.senders.applied(m.to.sender)
	if s.health.complete(&m, s.now()) {
		s.conns.send(proto.EncodeMessage(m.heartbeat), m.to)
	}
}

// sendBatches sends items to all live peers. If confirm is set, it makes sure that the last batch requests an
// acknowledgement. If the items to confirm went out earlier without that request, it sends an empty batch.
func (s *broadcaster) sendBatches(items [][]byte, confirm bool) {
	for ask := confirm && s.lastConfirm < s.seq.Load(); ask || len(items) > 0; ask = false {
		seq := s.seq.Add(1)
		message, packed := proto.PackBatch(s.self, seq, items, confirm, maxBatchBytes)
		items = items[packed:]
		s.sendAll(message)
		s.stats.add(&s.stats.BatchesSent, 1)
		s.stats.add(&s.stats.ItemsSent, packed)
		s.lastBatch = s.now()
		s.relay.retain(sentBatch{seq, s.lastBatch, message})
		signal(s.sent)
		s.step = 0
		if confirm {
			s.lastConfirm = s.seq.Load()
		}
	}
}

func (s *broadcaster) sendAll(message []byte) { s.conns.send(message, s.members.live()...) }
