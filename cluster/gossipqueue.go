package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxGossipBytes is the size of the largest message. With the longest label and the overhead of encryption, it fits
	// in memberlist's packets of 1,400 bytes.
	maxGossipBytes = 1200
	// maxGossipMessages bounds each of the two queues. memberlist sends about as many in gossipLifetime.
	maxGossipMessages = 64
	// gossipLifetime is how long a message may wait in the queue of one node.
	gossipLifetime = 2 * time.Second
	// gossipRetransmits is how often a message is sent in a cluster of up to nine nodes, if there is room. It is twice
	// memberlist's default, because with three nodes every other packet goes down the broken link.
	gossipRetransmits = 8
)

// gossipQueue holds the messages that ride on memberlist's packets. They get only the room that memberlist's own
// messages leave, so they cannot delay failure detection. It is safe for concurrent use.
type gossipQueue struct {
	priority, normal *memberlist.TransmitLimitedQueue
}

// newGossipQueue returns an empty queue. nodes returns the size of the cluster.
func newGossipQueue(nodes func() int) *gossipQueue {
	return &gossipQueue{
		priority: &memberlist.TransmitLimitedQueue{NumNodes: nodes, RetransmitMult: gossipRetransmits},
		normal:   &memberlist.TransmitLimitedQueue{NumNodes: nodes, RetransmitMult: gossipRetransmits},
	}
}

// add queues a message, unless it is too large for a packet. A full queue drops the message that it has sent most
// often.
func (q *gossipQueue) add(message []byte, priority bool) {
	if len(message) > maxGossipBytes {
		return
	}
	queue := q.normal
	if priority {
		queue = q.priority
	}
	queue.QueueBroadcast(&gossipMessage{message, time.Now().Add(gossipLifetime)})
	queue.Prune(maxGossipMessages)
}

// take returns the messages for one packet with room for limit bytes. Each message costs overhead bytes more.
func (q *gossipQueue) take(overhead, limit int) [][]byte {
	messages := q.priority.GetBroadcasts(overhead, limit)
	for _, message := range messages {
		limit -= overhead + len(message)
	}
	messages = append(messages, q.normal.GetBroadcasts(overhead, limit)...)
	return slices.DeleteFunc(messages, func(message []byte) bool { return message == nil })
}

// gossipMessage implements memberlist.Broadcast.
type gossipMessage struct {
	encoded []byte
	expires time.Time
}

func (m *gossipMessage) expired() bool { return time.Now().After(m.expires) }

// Message returns nil once the message has expired, because memberlist's queue has no deadlines.
func (m *gossipMessage) Message() []byte {
	if m.expired() {
		return nil
	}
	return m.encoded
}

// Invalidates makes room for a new message by removing those that have expired.
func (*gossipMessage) Invalidates(queued memberlist.Broadcast) bool {
	return queued.(*gossipMessage).expired()
}

// Finished does nothing.
func (*gossipMessage) Finished() {}
