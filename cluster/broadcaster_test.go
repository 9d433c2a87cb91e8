package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/proto"
)

// queueHeartbeat may run at the same time as a round. If both used the same map, the race detector would report an error.
func TestHeartbeatsMayBeAskedForDuringARound(t *testing.T) {
	other := proto.Sender{Node: "b", Incarnation: 2}
	s := quietReceiver(discard{}).broadcaster
	s.now = time.Now
	s.members.put(&peer{sender: other, node: &memberlist.Node{}})
	// On a slow machine, the sender may also send heartbeats by TCP, because the peer has been silent for long.
	s.streams.transmit = s.streams.datagram
	defer s.streams.tasks.Close()
	var asking sync.WaitGroup
	asking.Go(func() {
		for range 2000 {
			s.queueHeartbeat(other, proto.ReplyDatagram)
		}
	})
	for range 2000 {
		s.round()
	}
	asking.Wait()
}

func TestAPeerThatConfirmsBatchesIsNotSuspected(t *testing.T) {
	l := link{owes: start, acked: 1} // the answer to a heartbeat was lost
	later := start.Add(suspectAfter)
	if l.onHeartbeat(proto.Heartbeat{Sent: 1, Applied: 1}, later); !l.suspected(later) {
		t.Error("an old confirmation has ended the suspicion")
	}
	if l.onHeartbeat(proto.Heartbeat{Sent: 2, Applied: 2}, later); l.suspected(later) {
		t.Error("the peer is suspected after a new confirmation")
	}
}
