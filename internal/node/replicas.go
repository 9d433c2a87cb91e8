package node

import (
	"context"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/storage/encryption"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/secret"
	"klatch/proto"
)

// The record engine decides what to replicate and what to accept. This file connects it to the cluster's streams. See
// docs/design/decisions/0026-replica-streams.md.

func (e *engine) replicates() bool { return gossip && e.config.Replication != config.ReplicateOff }

// replicator returns the value of record.Options.Replicate.
func (e *engine) replicator() func(proto.Replica, time.Time) {
	if !e.replicates() {
		return nil
	}
	return func(r proto.Replica, began time.Time) {
		if c := e.publisher.cluster.Load(); c != nil && c.Streaming() {
			c.Send(proto.ChannelReplicas, r.Encode(), began)
		}
	}
}

// channels returns the value of cluster.Options.Channels.
func (e *engine) channels() map[proto.Channel]cluster.ChannelHandler {
	if !e.replicates() {
		return nil
	}
	return map[proto.Channel]cluster.ChannelHandler{proto.ChannelReplicas: e.receiveReplica}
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

// followReplicaKey keys the streams with the replica secret in the store, until ctx is done. The first node that has a
// peer creates it. During a store outage, the key stays as it is.
func (n *Node) followReplicaKey(ctx context.Context) {
	stored := keyring.ReplicaSecret(encryption.Store{Store: n.store, Keys: n.scanStore.Keys})
	for pause := joinWatchInterval; n.replicates() && clock.Sleep(ctx, pause) == nil; {
		members := n.cluster.Members()
		self := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self })
		if pause = joinWatchInterval; len(members) < 2 || self < 0 {
			continue
		}
		id := members[self].Meta.StoreID
		if id == "" || outOfService(id) || n.storePin.foreign.Load() {
			n.cluster.SetStreamKey(nil)
			continue
		}
		// The health probes report store failures.
		if secrets, err := n.agreeOnSecrets(ctx, stored, []secret.Secret{secret.New()}); err == nil {
			n.cluster.SetStreamKey(secrets[0].StreamKey(id))
		}
		pause = storeWatchInterval
	}
}
