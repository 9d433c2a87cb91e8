package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/platform/silence"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

var (
	_ store.Peered             = (*nodeStore)(nil)
	_ embedding.RemovalChecker = (*nodeStore)(nil)
)

// CheckRemoval implements embedding.RemovalChecker.
func (s *nodeStore) CheckRemoval(node string) error {
	peers := s.KnownPeers()
	absent := lostQuorum(peers)
	if len(absent) > 0 && slices.Contains(remote.Names(peers, isMissing), node) {
		return s.refuseRemoval(absent)
	}
	return nil
}

// refuseRemoval returns the error of a removal while the absent voters leave the store without a quorum.
func (s *nodeStore) refuseRemoval(absent []string) error {
	return &store.RefusedError{Reason: s.explainNoQuorum(absent), Cause: errors.New("a removal needs a quorum too")}
}

// RemoveMember implements store.Peered. The leader then promotes a spare without waiting for Peering.ReplaceAfter.
func (s *nodeStore) RemoveMember(ctx context.Context, node string) (bool, error) {
	began, peers := time.Now(), s.KnownPeers()
	replies := s.Network.States(ctx, s.Others(peers)) // a node that has just crashed is not Away yet
	replies[s.peering.Address] = s.state()
	lives := func(p peer) bool { return replies[p.Address].Member == p.ID }
	for _, p := range peers {
		if p.Name != node || lives(p) {
			continue
		}
		if !hasQuorum(peers, lives) {
			return false, s.refuseRemoval(remote.Names(peers, isVoter, not(lives)))
		}
		// etcd applies no write until the Raft streams to the removed member have ended. Those to a dead host end only
		// once they have been silent for a while. The host may have died up to one poll after its last reply.
		ended := began.Add(silence.Limit + checkInterval - p.Away)
		if time.Now().Before(ended) && !refusesConnections(ctx, p.Address) {
			if err := clock.Sleep(ctx, time.Until(ended)); err != nil {
				return false, err
			}
		}
		client, err := s.Network.Connect(remote.Addresses(peers, isVoter, lives), remote.Quiet(s.logger))
		if err != nil {
			return false, err
		}
		defer client.Close()
		err = exclusively(ctx, client, func(ctx context.Context) error {
			return apply(ctx, client, step{remove: p.ID})
		})
		if err != nil {
			return false, fmt.Errorf("remove %s from the nodes that have the data: %w", node, err)
		}
		return true, nil
	}
	return false, nil
}
