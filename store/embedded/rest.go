package embedded

import (
	"context"
	"fmt"

	"klatch/internal/disk"
	"klatch/store/internal/remote"
)

// rest stops the member of this node for a while if the other members can go on without it. The node then uses these. If all is set,
// the member stops only while all other voters answer. rest reports whether the member must stop.
func (s *Store) rest(ctx context.Context, m *member, all bool, why string) bool {
	if !s.spared(ctx, m, all) {
		return false
	}
	err := exclusively(ctx, m.client, func(ctx context.Context) error {
		s.room.resting.Store(s.spared(ctx, m, all)) // the other nodes see it before the lock is free
		return nil
	})
	if err != nil {
		s.room.resting.Store(false)
	}
	if !s.room.resting.Load() {
		return false
	}
	s.logger.Warn("this node stops its part of the store for a while and uses the other nodes, because " + why)
	return true
}

// spared reports whether the other members are enough for the store, and whether all voters among them answer, if that is asked.
func (s *Store) spared(ctx context.Context, m *member, all bool) bool {
	peers := m.peers(nil)
	return spared(peers, uint64(m.etcd.Server.MemberID()), s.network.States(ctx, s.Others(peers)), all)
}

func spared(peers []peer, self uint64, answers map[string]state, all bool) bool {
	voters, others, away := 0, 0, 0
	for _, p := range peers {
		if p.Learner {
			continue
		}
		voters++
		if p.ID == self {
			continue
		}
		if answer := answers[p.Address]; answer.Member == p.ID && !answer.Leaving {
			others++
		} else {
			away++
		}
	}
	return others > voters/2 && (away == 0 || !all)
}

// wake starts the member of this node again as soon as its disk has room. The start also removes the gaps from its file.
func (s *Store) wake(ctx context.Context) *member {
	if s.room.corrupt.Load() != nil {
		s.replaceCorrupt(ctx)
		return nil
	}
	if s.room.lost.Load() {
		return nil
	}
	if space, err := disk.SpaceAt(s.dir); err != nil || space.Free < 2*remote.DiskReserve {
		return nil
	}
	m := s.resume(ctx)
	if m == nil {
		if !hasMember(s.dir) { // the data was moved aside, so the node joins like a new one
			s.room.resting.Store(false)
		}
		return nil
	}
	s.room.resting.Store(false)
	s.logger.Info("the part of this node in the store works again")
	return m
}

// lacksDisk reports whether the member must stop, because its disk is nearly full. If the others need it, it goes on, and all nodes
// refuse writes.
func (s *Store) lacksDisk(ctx context.Context, m *member) bool {
	space, err := disk.SpaceAt(s.dir)
	if err != nil {
		return false
	}
	short := space.Free < remote.DiskReserve || s.room.noDisk.Load() && space.Free < 2*remote.DiskReserve
	if short && s.rest(ctx, m, false, fmt.Sprintf("the disk of %s is full: make room on it", s.dir)) {
		return true
	}
	if short {
		s.RefuseWrites() // the other nodes follow within a second
	}
	s.room.noDisk.Store(short)
	return false
}
