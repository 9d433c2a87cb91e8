package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/proto"
)

// queueHeartbeat may run concurrently with round. The race detector fails this test if they share a map.
func TestQueueHeartbeatConcurrentWithRound(t *testing.T) {
	other := proto.Sender{Node: "b", Incarnation: 2}
	s := quietReceiver(discard{}).broadcaster
	s.now = time.Now
	s.members.put(&peer{sender: other, node: &memberlist.Node{}})
	var asking sync.WaitGroup
	asking.Go(func() {
		for range 2000 {
			s.queueHeartbeat(other)
		}
	})
	for range 2000 {
		s.round()
	}
	asking.Wait()
}

func TestLinkAckClearsSuspicion(t *testing.T) {
	l := link{pendingSince: start, acked: 1} // the reply to a heartbeat was lost
	later := start.Add(suspectAfter)
	if l.onHeartbeat(proto.Heartbeat{Sent: 1, Applied: 1}, later); !l.suspected(later) {
		t.Error("suspected() after a repeated ack = false, want true")
	}
	if l.onHeartbeat(proto.Heartbeat{Sent: 2, Applied: 2}, later); l.suspected(later) {
		t.Error("suspected() after a new ack = true, want false")
	}
}
