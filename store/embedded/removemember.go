package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/internal/platform/silence"
	"klatch/store"
	"klatch/store/internal/remote"
)

var _ store.Peered = (*nodeStore)(nil)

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
			absent := remote.Names(peers, isVoter, not(lives))
			return false, &store.RefusedError{
				Reason: s.explainNoQuorum(absent), Cause: errors.New("a removal needs a quorum too"),
			}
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
