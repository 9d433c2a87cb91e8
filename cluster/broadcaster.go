package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

// maxQueued limits the items that wait for the sender. A full queue takes a few megabytes.
const maxQueued = 16 << 10

// heartbeatAfter has the times of the first heartbeats after a batch, counted from the batch. They are short, so that peers
// soon notice a lost batch. Later heartbeats are sent every heartbeatEvery. So in a healthy cluster, a node misses no news
// that is older than heartbeatEvery and one round trip.
var heartbeatAfter = [...]time.Duration{25 * time.Millisecond, 100 * time.Millisecond, 400 * time.Millisecond}

const heartbeatEvery = time.Second

// linger is the shortest time between two batches, unless an item is urgent. Under load, items then share a batch. This
// saves processor time: each datagram costs about 50 µs for each peer, no matter how many items it has. After a quiet time,
// the first item is sent at once.
const linger = 20 * time.Millisecond

// broadcaster puts this node's news into numbered batches. It sends the batches and the heartbeats to every live peer. Only one
// goroutine sends. Items that are published during a send go into the next batch together.
type broadcaster struct {
	*shared
	seal     func(message []byte) (packet []byte, err error)
	transmit func(packet []byte, address string) (time.Time, error)

	silent func(proto.Sender) // called if a peer has not answered for long

	wake chan struct{} // has one token when there is work

	mu         sync.Mutex                       // guards all below
	queue      [][]byte                         // encoded items
	spare      [][]byte                         // the previous queue, for reuse
	overflowed bool                             // items were dropped since the last round, because the queue was full
	urgent     bool                             // a client may be waiting for the effect of an item in the queue
	lingering  bool                             // run has seen the queue and waits for more items
	waiters    []*waiter                        // calls of Confirm that wait for items in the queue
	heartbeats map[proto.Sender]proto.ReplyPath // peers that get a heartbeat at once, by datagram or by TCP
	acks       map[proto.Sender]bool            // peers that wait until this node confirms their batches
	leaving    []chan<- struct{}                // each is closed when proto.Leave has been sent

	// Only the goroutine of run uses these.
	lastBatch      time.Time
	lastHeartbeats time.Time // of the last heartbeats that went to all peers
	step           int       // index of the next delay in heartbeatAfter; after the last delay, heartbeatEvery applies
}

// publish queues the items. It never blocks. If w is not nil, w.done is closed when the peers have confirmed the items.
func (s *broadcaster) publish(items []proto.Notification, w *waiter) {
	if len(items) == 0 && w == nil {
		return
	}
	if len(s.members.live()) == 0 {
		// There is no peer to send to. But a peer may be joining right now, and may already know the last number. So this
		// news uses a new number, and the peer notices the gap. If the peer is live at the second check, the items are sent
		// as usual.
		s.ring.skip()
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
	if !known { // otherwise run already waits to send the queue, and waking it would cost more than encoding an item
		s.signal()
	}
}

// queueHeartbeat makes the sender send a heartbeat to a peer at once. It never blocks. Call it if the peer has asked for a
// heartbeat, or if the peer is new and was added to members.
func (s *broadcaster) queueHeartbeat(peer proto.Sender, path proto.ReplyPath) {
	s.mu.Lock()
	s.heartbeats[peer] = max(s.heartbeats[peer], path)
	s.mu.Unlock()
	s.signal()
}

// queueAck makes the sender confirm all batches of a peer that this node has applied. It never blocks.
func (s *broadcaster) queueAck(peer proto.Sender) {
	s.mu.Lock()
	s.acks[peer] = true
	s.mu.Unlock()
	s.signal()
}

// sendAcks sends the confirmations. Each is a heartbeat without an echo. With an echo, it would promise that all news of this node has
// been sent. Then each logout in the cluster would make every node send its queue to every other node.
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

// sendLeave sends everything in the queue, and then proto.Leave. It returns when both have been sent.
func (s *broadcaster) sendLeave(ctx context.Context) error {
	sent := make(chan struct{})
	s.mu.Lock()
	s.leaving = append(s.leaving, sent)
	s.mu.Unlock()
	s.signal()
	select {
	case <-sent:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *broadcaster) signal() {
	select {
	case s.wake <- struct{}{}:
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
		case <-timer.C:
		}
		s.round()
		timer.Reset(s.pause())
	}
}

// lingers returns how long the sender may wait for more items before it sends the queue.
func (s *broadcaster) lingers() (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.urgent && len(s.heartbeats) == 0 && len(s.leaving) == 0 {
		wait = s.lastBatch.Add(linger).Sub(s.now())
	}
	s.lingering = wait > 0
	return wait
}

// pause returns how long the sender may sleep if nothing wakes it.
func (s *broadcaster) pause() time.Duration {
	return max(min(s.nextHeartbeats().Sub(s.now()), pollEvery), 0)
}

// nextHeartbeats returns when all peers get their next heartbeat.
func (s *broadcaster) nextHeartbeats() time.Time {
	next := s.lastHeartbeats.Add(heartbeatEvery)
	if s.step < len(heartbeatAfter) {
		if early := s.lastBatch.Add(heartbeatAfter[s.step]); early.Before(next) {
			return early
		}
	}
	return next
}

// round sends the queue and the heartbeats that are due.
func (s *broadcaster) round() {
	now := s.now()
	s.health.account(now)
	s.mu.Lock()
	var requested map[proto.Sender]proto.ReplyPath // taken from s.heartbeats, which gets a new map
	if len(s.heartbeats) > 0 {
		requested, s.heartbeats = s.heartbeats, map[proto.Sender]proto.ReplyPath{}
	}
	s.mu.Unlock()
	// Draft the heartbeats before taking the queue. Then the batch number in the heartbeats includes everything that was
	// published until now.
	heartbeats := s.draft(requested, now)

	s.mu.Lock()
	items, overflowed, waiters, leaving := s.queue, s.overflowed, s.waiters, s.leaving
	s.queue, s.spare, s.overflowed, s.waiters, s.leaving = s.spare[:0], nil, false, nil, nil
	s.urgent, s.lingering = false, false
	s.mu.Unlock()

	if overflowed {
		s.ring.skip() // skip a number for the dropped items, so that peers notice a gap
	}
	s.sendBatches(items, len(waiters) > 0)
	for _, w := range waiters {
		s.health.addWaiter(w, s.ring.number(), now)
	}
	for _, m := range heartbeats {
		s.sendHeartbeat(m)
	}
	if len(leaving) > 0 {
		s.sendAll(proto.EncodeMessage(proto.Leave{Sender: s.self, Last: s.ring.number()}))
	}
	for _, sent := range leaving {
		close(sent)
	}

	clear(items)
	s.mu.Lock()
	s.spare = items
	s.mu.Unlock()
}

// draft begins the heartbeats that are due. A peer gets a heartbeat if the peer has asked for one, or if the peer has been
// silent for long. At the times that nextHeartbeats returns, all peers get a heartbeat.
func (s *broadcaster) draft(requested map[proto.Sender]proto.ReplyPath, now time.Time) []outgoing {
	all := !now.Before(s.nextHeartbeats())
	waiting := all && s.health.hasWaiters()
	if all {
		s.lastHeartbeats = now
		s.step++
	}
	var heartbeats []outgoing
	for _, peer := range s.members.live() {
		path, silent := s.health.wants(peer.sender, now)
		if silent {
			s.silent(peer.sender)
		}
		if waiting {
			path = max(path, proto.ReplyDatagram)
		}
		reply, ok := requested[peer.sender]
		if !ok && !all && path == proto.NoReply {
			continue
		}
		m := s.health.draft(peer, path)
		m.stream = m.stream || reply == proto.ReplyStream
		heartbeats = append(heartbeats, m)
	}
	return heartbeats
}

func (s *broadcaster) sendHeartbeat(m outgoing) {
	m.heartbeat.Sender, m.heartbeat.Last = s.self, s.ring.number()
	m.heartbeat.Applied = s.senders.contiguous(m.to.sender)
	if !s.health.complete(&m, s.now()) {
		return
	}
	s.stats.add(&s.stats.HeartbeatsSent, 1)
	message := proto.EncodeMessage(m.heartbeat)
	if m.stream {
		s.streams.send(m.to, message, nil)
		return
	}
	s.send(message, m.to)
}

func (s *broadcaster) sendBatches(items [][]byte, confirm bool) {
	for len(items) > 0 {
		message, packed := s.ring.pack(items, confirm)
		items = items[packed:]
		s.sendAll(message)
		s.stats.add(&s.stats.BatchesSent, 1)
		s.stats.add(&s.stats.ItemsSent, packed)
		s.lastBatch, s.step = s.now(), 0
	}
}

// send sends a datagram to the peers. It encrypts the message once for all of them; memberlist would do so for each.
func (s *broadcaster) send(message []byte, peers ...*peer) {
	packet, err := s.seal(message)
	if err != nil {
		s.stats.add(&s.stats.SendErrors, len(peers))
		return
	}
	for _, to := range peers {
		if _, err := s.transmit(packet, to.node.Address()); err != nil {
			s.stats.add(&s.stats.SendErrors, 1)
		}
	}
}

func (s *broadcaster) sendAll(message []byte) { s.send(message, s.members.live()...) }
