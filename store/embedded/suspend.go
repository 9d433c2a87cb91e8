package embedded

import (
	"context"
	"fmt"

	"klatch/internal/platform/disk"
	"klatch/internal/telemetry/outlier"
	"klatch/store/internal/remote"
)

// suspend stops the local member if the others have a quorum without it, in which case the node becomes their client.
// If all is set, every other voter must also be healthy. suspend reports whether the member must stop.
func (s *nodeStore) suspend(ctx context.Context, m *member, all bool, why string) bool {
	if !s.canStop(ctx, m, all) {
		return false
	}
	err := exclusively(ctx, m.client, func(ctx context.Context) error {
		if s.canStop(ctx, m, all) {
			s.progress.worsen(suspended, "") // visible to other nodes before the lock is released
		}
		return nil
	})
	if err != nil {
		s.progress.recoverFrom(suspended)
	}
	if s.progress.get().fitness != suspended {
		return false
	}
	s.logger.Warn("suspending the local store member and using the other nodes, because " + why)
	return true
}

// canStop reports whether the other voters have a quorum without m. If all is set, each of them must also be healthy.
func (s *nodeStore) canStop(ctx context.Context, m *member, all bool) bool {
	peers := m.peers(nil)
	own := state{Member: m.id()}
	own.DiskLatency, _ = s.disk.latency()
	return canStop(peers, own, s.Network.States(ctx, s.Others(peers)), all)
}

func canStop(peers []peer, own state, replies map[string]state, all bool) bool {
	up := func(p peer) bool {
		reply := replies[p.Address]
		return p.ID != own.Member && reply.Member == p.ID && !reply.Leaving
	}
	// A degraded voter responds too, but every write would have to wait for it.
	unhealthy := func(p peer) bool {
		reply := replies[p.Address]
		return !up(p) || reply.Bypassed || reply.DiskLatency >= max(slowLeader, outlier.Ratio*own.DiskLatency)
	}
	return hasQuorum(peers, up) && (!all || count(peers, isVoter, not(hasID(own.Member)), unhealthy) == 0)
}

// resumeSuspended restarts a suspended member once its disk has free space. The restart also defragments its file.
func (s *nodeStore) resumeSuspended(ctx context.Context) *member {
	switch s.progress.get().fitness {
	case corrupted:
		s.replaceCorrupt(ctx)
		return nil
	case failed:
		return nil
	}
	if space, err := disk.SpaceAt(s.dir); err != nil || space.Free < 2*remote.DiskReserve {
		return nil
	}
	m := s.resume(ctx)
	if m == nil {
		if !hasMember(s.dir) { // the data was moved aside, so rejoin as a new member
			s.progress.recoverFrom(suspended)
		}
		return nil
	}
	s.progress.recoverFrom(suspended)
	s.logger.Info("the local store member has resumed")
	return m
}

// lacksDisk reports whether the member must stop because its disk is nearly full. If it is needed for quorum, it keeps
// running and all nodes reject writes.
func (s *nodeStore) lacksDisk(ctx context.Context, m *member) bool {
	space, err := disk.SpaceAt(s.dir)
	if err != nil {
		return false
	}
	short := space.Free < remote.DiskReserve || s.storage.noDisk.Load() && space.Free < 2*remote.DiskReserve
	if short && s.suspend(ctx, m, false, fmt.Sprintf("the disk of %s is full: make room on it", s.dir)) {
		return true
	}
	if short {
		s.RefuseWrites() // the other nodes follow within a second
	}
	s.storage.noDisk.Store(short)
	return false
}
