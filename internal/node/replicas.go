package node

import (
	"context"
	"crypto/ed25519"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/liveness"
	"klatch/proto"
)

// The record engine decides what to replicate and what to accept. This file connects it to the cluster's streams. See
// docs/contributing/architecture.md#replica-streams.

func (s *services) replicates() bool { return s.config.Near.Replication != config.ReplicateOff }

// replicator returns the value of record.Options.Replicate.
func (s *services) replicator() func(proto.Replica, time.Time) {
	if !s.replicates() {
		return nil
	}
	return func(r proto.Replica, began time.Time) {
		// A node that has found another store in place of its own still has its streams, until it adopts the new ID.
		if s.publisher.Streaming() && s.storage.identity.Holds(began) {
			s.publisher.Send(proto.ChannelReplicas, r.Encode(), began)
		}
	}
}

// channels returns the core's part of cluster.Services.Channels.
func (s *services) channels() map[proto.Channel]cluster.ChannelHandler {
	channels := map[proto.Channel]cluster.ChannelHandler{}
	if s.replicates() {
		channels[proto.ChannelReplicas] = s.receiveReplica
	}
	return channels
}

func (s *services) receiveReplica(from proto.Sender, payload []byte, began time.Time) {
	r, err := proto.DecodeReplica(payload)
	if err != nil || began.IsZero() {
		s.unusableReplicas.Add(1)
		return
	}
	s.records.ApplyReplica(from, r, began)
}

// peerKey implements cluster.Services.PeerKey. Only a node that can write to this store can publish a key there.
func (s *storage) peerKey(ctx context.Context, peer proto.Sender) (ed25519.PublicKey, error) {
	return liveness.PublicKey(ctx, s.driver, s.keys.get, peer)
}
