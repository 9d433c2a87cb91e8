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
	other := proto.Origin{Node: "b", Boot: 2}
	s := quietReceiver(discard{}).sender
	s.now = time.Now
	s.members.put(&peer{origin: other, node: &memberlist.Node{}})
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
