package embedded

import (
	"context"

	"klatch/internal/disk"
	"klatch/store/internal/remote"
)

// suspend stops the local member if the others have a quorum without it, in which case the node becomes their client.
// It reports whether the member must stop.
func (s *nodeStore) suspend(ctx context.Context, m *member) bool {
	if !s.canStop(ctx, m) {
		return false
	}
	err := exclusively(ctx, m.client, func(ctx context.Context) error {
		s.storage.suspended.Store(s.canStop(ctx, m)) // visible to other nodes before the lock is released
		return nil
	})
	if err != nil {
		s.storage.suspended.Store(false)
	}
	if !s.storage.suspended.Load() {
		return false
	}
	s.logger.Warn("suspending the local store member and using the other nodes, because the disk of " + s.dir +
		" is full: make room on it")
	return true
}

// canStop reports whether the other voters have a quorum without m.
func (s *nodeStore) canStop(ctx context.Context, m *member) bool {
	peers := m.peers(nil)
	return canStop(peers, m.id(), s.Network.States(ctx, s.Others(peers)))
}

func canStop(peers []peer, self uint64, replies map[string]state) bool {
	return hasQuorum(peers, func(p peer) bool {
		reply := replies[p.Address]
		return p.ID != self && reply.Member == p.ID && !reply.Leaving
	})
}

// resumeSuspended restarts a suspended member once its disk has free space. The restart also defragments its file.
func (s *nodeStore) resumeSuspended(ctx context.Context) *member {
	if s.storage.corrupt.Load() != nil {
		s.replaceCorrupt(ctx)
		return nil
	}
	if s.storage.lost.Load() {
		return nil
	}
	if space, err := disk.SpaceAt(s.dir); err != nil || space.Free < 2*remote.DiskReserve {
		return nil
	}
	m := s.resume(ctx)
	if m == nil {
		if !hasMember(s.dir) { // the data was moved aside, so rejoin as a new member
			s.storage.suspended.Store(false)
		}
		return nil
	}
	s.storage.suspended.Store(false)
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
	if short && s.suspend(ctx, m) {
		return true
	}
	if short {
		s.RefuseWrites() // the other nodes follow within a second
	}
	s.storage.noDisk.Store(short)
	return false
}
