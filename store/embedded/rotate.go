package embedded

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/sys/secret"
)

// trusted returns the fingerprints of the secrets that nodes accept now, in a fixed order.
func (s *Store) trusted() []string {
	return slices.Sorted(slices.Values(secret.Fingerprints(s.peering.Secrets())))
}

// Restarting implements store.Peered.
func (s *Store) Restarting() bool {
	m := s.member.Load()
	return s.restarting.Load() || m != nil && !slices.Equal(m.trusted, s.trusted())
}

// mustRestart reports whether the member must start again, because the cluster has other secrets now. etcd reads the authorities of
// other members only when it starts. One member restarts at a time: the lock that this function takes expires by itself.
func (s *Store) mustRestart(ctx context.Context, m *member) bool {
	if first := s.peering.Secrets()[0].Fingerprint(); first != m.shown { // etcd reads its own certificate for each connection
		if _, err := writeCertificate(s.dir, s.peering.Secrets()); err != nil {
			s.logger.Error("cannot write the new certificate for other members", zap.Error(err))
		} else {
			m.shown = first
		}
	}
	if slices.Equal(m.trusted, s.trusted()) {
		return false
	}
	if m.etcd.Server.Leader() != 0 && s.awaitsAbsentVoter(ctx, m) {
		return false
	}
	// Without a leader there is no lock, and nothing to protect. If the secrets changed faster than the members
	// restarted, they reject each other's certificates, and only this restart brings the quorum back.
	if lockUntilExpiry(ctx, m.client) != nil && (ctx.Err() != nil || m.etcd.Server.Leader() != 0) {
		return false // the caller tries again
	}
	if m.etcd.Server.Leader() != 0 && s.awaitsAbsentVoter(ctx, m) { // the previous holder of the lock is still restarting
		return false
	}
	s.logger.Info("the secret of the cluster has changed: this node's part in the store starts again", zap.Strings("secrets", s.trusted()))
	s.restarting.Store(true)
	return true
}

// awaitsAbsentVoter reports whether the other voters would lack a quorum without m only because one of them is absent.
// With fewer than three voters, waiting would not help.
func (s *Store) awaitsAbsentVoter(ctx context.Context, m *member) bool {
	peers := m.peers(nil)
	votes := isVoter(find(peers, uint64(m.etcd.Server.MemberID())))
	return votes && len(ids(peers, isVoter)) >= 3 && !s.spared(ctx, m, false)
}

// lockUntilExpiry takes the lock on the members for changeLockSeconds. It fails if that takes longer than changeTimeout.
func lockUntilExpiry(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	lease, err := client.Grant(ctx, changeLockSeconds)
	if err != nil {
		return err
	}
	if err := lock(ctx, client, lease.ID); err != nil {
		unlock(ctx, client, lease.ID) // else the keys of failed attempts keep three or more members waiting for each other
		return err
	}
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	return err
}
