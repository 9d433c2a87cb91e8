package node

import "klatch/internal/keyspace/pubsub"

// messagePeers implements pubsub.Hub.Peers.
func (e *engine) messagePeers() pubsub.Peers {
	if c := e.publisher.cluster.Load(); c != nil {
		return c
	}
	return nil
}

// publishEvent implements keyspace.Options.Publish.
func (e *engine) publishEvent(space, channel, message string) {
	e.messages.Publish(space, pubsub.Message{Channel: channel, Payload: []byte(message)})
}
