package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"klatch/store"
	"klatch/store/internal/remote"
)

var _ store.Peered = (*Store)(nil)

// Forget implements store.Peered. The leader then finds another node for the place, without waiting for store.replace-after.
func (s *Store) Forget(ctx context.Context, node string) (bool, error) {
	peers := s.KnownPeers()
	answers := s.network.States(ctx, s.Others(peers)) // a node that has just crashed is not Away yet
	answers[s.peering.Address] = s.state()
	lives := func(p peer) bool { return answers[p.Address].Member == p.ID }
	for _, p := range peers {
		if p.Name != node || lives(p) {
			continue
		}
		client, err := s.network.Connect(addresses(peers, func(p peer) bool { return !p.Learner && lives(p) }), remote.Quiet(s.logger))
		if err != nil {
			return false, err
		}
		defer client.Close()
		err = exclusively(ctx, client, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, p.ID)
			return err
		})
		if err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
			return false, fmt.Errorf("remove %s from the nodes that have the data: %w", node, err)
		}
		return true, nil
	}
	return false, nil
}

// ledTimeout is short, because load balancers wait for the answer.
const ledTimeout = 500 * time.Millisecond

// Led implements store.Peered.
func (s *Store) Led(ctx context.Context) (here, elsewhere bool) {
	ctx, cancel := context.WithTimeout(ctx, ledTimeout)
	defer cancel()
	for _, answer := range s.network.States(ctx, s.Others(s.KnownPeers())) {
		elsewhere = elsewhere || answer.Leads()
	}
	return s.state().Leader != 0, elsewhere
}
