package embedded

import (
	"context"
	"time"

	"klatch/store/internal/remote"
)

type (
	state = remote.State
	peer  = remote.Peer
)

// state returns what this node reports to other nodes.
func (s *nodeStore) state() state {
	own := s.progress.get()
	now := state{
		Node: s.peering.Node, Address: s.peering.Address, Peers: s.KnownPeers(), Seen: s.Seen(),
		Revision: own.data.revision, Saved: own.data.saved, Log: own.data.log,
		Bootstrap: s.clusterID.get(), Expected: s.peering.Bootstrap, Joined: s.joined(),
		Eligible: s.eligible(), Leaving: own.shutdown >= leaving, Stopping: own.shutdown == stopping,
	}
	if now.Leaving && s.peering.Gossiped != nil {
		now.Gossiped = s.peering.Gossiped()
	}
	if time.Now().Before(own.catchingUpUntil) {
		now.CatchingUp = own.catchingUp
	}
	if m := own.member; m != nil && own.fitness == fit && !s.disk.hung() {
		server := m.etcd.Server
		ctx, cancel := context.WithTimeout(context.Background(), 2*remote.StateTimeout)
		defer cancel()
		var inUse int64
		revision, err := guardContext(ctx, m, func() (int64, error) {
			inUse = server.Backend().SizeInUse()
			return server.KV().Rev(), nil
		})
		if err != nil { // a hung member is not serving
			return now
		}
		now.Member = m.id()
		now.Leader = server.Lead()
		now.Applied = server.AppliedIndex()
		now.Revision = revision
		now.Saved = now.Member
		now.Cluster = uint64(server.Cluster().ID())
		now.Peers = m.peers(now.Peers)
		now.Used = s.storage.used(inUse)
		now.IndexFullness = s.indexFullness(m)
		now.NoDisk = s.storage.noDisk.Load()
		now.DiskLatency, _ = s.disk.latency()
		now.Bypassed = s.Bypassed()
		now.Distrusts = s.distrusts.Load()
		now.Vacant = now.Leads() && vacant(now.Peers, s.peering)
	}
	return now
}

// eligible reports whether this node may become a member of the store.
func (s *nodeStore) eligible() bool {
	own := s.progress.get()
	return s.peering.Listener != nil && s.peering.Voters > 0 && own.fitness == fit && own.shutdown == staying
}

// update fills in p from its node's state, and reports whether the member responded. applied is the log index of an
// up-to-date member.
func update(p *peer, states map[string]state, applied uint64) bool {
	own, responds := states[p.Address]
	if responds {
		p.Leaving = own.Leaving
	}
	serves := own.Member == p.ID
	p.InStep = serves && own.Applied+maxLag >= applied
	if serves && !own.Leaving { // it is back and about to delete its departure record
		p.Departed = false
	}
	return serves
}
