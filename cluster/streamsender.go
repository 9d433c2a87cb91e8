package cluster

import (
	"sync"

	"github.com/hashicorp/memberlist"

	"klatch/internal/sys/task"
	"klatch/proto"
)

// maxStreams limits the messages that are being sent to one peer by TCP at the same time.
const maxStreams = 8

// streamSender sends messages by TCP. Each message has its own goroutine, because a dead peer blocks the send until the
// time-out.
type streamSender struct {
	transmit func(to *memberlist.Node, message []byte) error
	datagram func(to *memberlist.Node, message []byte) error
	tasks    task.Group
	stats    *counters

	mu       sync.Mutex // guards inFlight
	inFlight map[proto.Sender]int
}

func newStreamSender(stats *counters) *streamSender {
	return &streamSender{stats: stats, inFlight: map[proto.Sender]int{}}
}

// send sends a message in the background. It never blocks. It drops the message if maxStreams messages to this peer are
// still being sent. If the message was dropped or could not be sent, send calls failed, which may be nil. Even without an
// error, the message may be lost. So the caller must send it again if no answer arrives.
func (s *streamSender) send(to *peer, message []byte, failed func()) {
	s.mu.Lock()
	room := s.inFlight[to.sender] < maxStreams
	if room {
		s.inFlight[to.sender]++
	}
	s.mu.Unlock()
	sent := room && s.tasks.Go(func() {
		err := s.transmit(to.node, message)
		s.done(to.sender)
		if err != nil {
			s.stats.add(&s.stats.SendErrors, 1)
			if failed != nil {
				failed()
			}
		}
	})
	switch {
	case sent:
		return
	case room: // tasks is closed
		s.done(to.sender)
	default:
		s.stats.add(&s.stats.SendErrors, 1)
	}
	if failed != nil {
		failed()
	}
}

// sendDatagram sends a message by datagram, which may be lost. It reports false if the message is too large.
func (s *streamSender) sendDatagram(to *peer, message []byte) bool {
	if len(message) > proto.MaxMessageBytes {
		return false
	}
	_ = s.datagram(to.node, message) // treat an error like a lost datagram
	return true
}

func (s *streamSender) done(peer proto.Sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight[peer]--; s.inFlight[peer] == 0 {
		delete(s.inFlight, peer)
	}
}
