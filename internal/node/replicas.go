package node

import (
	"context"
	"crypto/ed25519"
	"maps"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/liveness"
	"klatch/proto"
)

// The record engine decides what to replicate and what to accept. This file connects it to the cluster's streams. See
// docs/design/decisions.md#replica-streams.

func (e *engine) replicates() bool { return e.config.Replication != config.ReplicateOff }

// replicator returns the value of record.Options.Replicate.
func (e *engine) replicator() func(proto.Replica, time.Time) {
	if !e.replicates() {
		return nil
	}
	return func(r proto.Replica, began time.Time) {
		// A node that has found another store in place of its own still has its streams, until it adopts the new ID.
		if c := e.publisher.cluster.Load(); c != nil && c.Streaming() && (e.sameStore == nil || e.sameStore(began)) {
			c.Send(proto.ChannelReplicas, r.Encode(), began)
		}
	}
}

// channels returns the value of cluster.Options.Channels.
func (e *engine) channels() map[proto.Channel]cluster.ChannelHandler {
	channels := map[proto.Channel]cluster.ChannelHandler{}
	if e.replicates() {
		channels[proto.ChannelReplicas] = e.receiveReplica
	}
	maps.Copy(channels, e.offered.Channels)
	return channels
}

func (e *engine) receiveReplica(from proto.Sender, payload []byte, began time.Time) {
	switch r, err := proto.DecodeReplica(payload); {
	case err != nil || began.IsZero():
		e.unusableReplicas.Add(1)
	case e.interceptReplica != nil:
		e.interceptReplica(from, r, began)
	default:
		e.records.ApplyReplica(from, r, began)
	}
}

// peerKey implements cluster.Options.PeerKey. Only a node that can write to this node's store can publish a key there.
func (e *engine) peerKey(ctx context.Context, peer proto.Sender) (ed25519.PublicKey, error) {
	return liveness.PublicKey(ctx, e.nodeStore, e.nodeRecordKeys(), peer)
}
