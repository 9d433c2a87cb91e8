package cluster

import (
	"sync"

	"github.com/hashicorp/memberlist"

	"klatch/internal/task"
	"klatch/proto"
)

// maxStreams caps the concurrent TCP sends per peer.
const maxStreams = 8

// streamSender sends messages over TCP, each on its own goroutine, because a send to a dead peer blocks until it times
// out.
type streamSender struct {
	transmit func(to *memberlist.Node, message []byte) error
	tasks    task.Group
	stats    *counters

	mu       sync.Mutex // guards inFlight
	inFlight map[proto.Sender]int
}

// send sends a message in the background, or drops it if maxStreams are already in flight to the peer. If the message
// is dropped or the send fails, it calls failed, if not nil. Delivery is not guaranteed even otherwise, so the caller
// must retry if no reply arrives.
func (s *streamSender) send(to *peer, message []byte, failed func()) {
	fail := func() {
		s.stats.add(&s.stats.SendErrors, 1)
		if failed != nil {
			failed()
		}
	}
	started := s.count(to.sender, 1) <= maxStreams && s.tasks.Go(func() {
		err := s.transmit(to.node, message)
		s.count(to.sender, -1)
		if err != nil {
			fail()
		}
	})
	if !started {
		s.count(to.sender, -1)
		fail()
	}
}

// count adds delta to the number of sends in flight to peer, and returns the result.
func (s *streamSender) count(peer proto.Sender, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight[peer] += delta
	if s.inFlight[peer] == 0 {
		delete(s.inFlight, peer)
	}
	return s.inFlight[peer]
}
