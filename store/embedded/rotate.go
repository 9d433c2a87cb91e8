package embedded

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/secret"
)

// trusted returns the sorted fingerprints of the currently accepted secrets.
func (s *nodeStore) trusted() []string {
	return slices.Sorted(slices.Values(secret.Fingerprints(s.peering.Secrets())))
}

// Restarting implements store.Peered.
func (s *nodeStore) Restarting() bool {
	own := s.progress.get()
	return own.role == restarting || (own.member != nil && !slices.Equal(own.member.trusted, s.trusted()))
}

// mustRestart reports whether the member must restart because the cluster secrets have changed. etcd reads its peer CAs
// only at startup. Members restart one at a time: mustRestart takes the membership lock and lets it expire.
func (s *nodeStore) mustRestart(ctx context.Context, m *member) bool {
	// A new certificate needs no restart: etcd reloads it for each connection.
	if first := s.peering.Secrets()[0].Fingerprint(); first != m.shown {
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
		return false // the caller retries
	}
	if m.etcd.Server.Leader() != 0 && s.awaitsAbsentVoter(ctx, m) { // the previous lock holder is still restarting
		return false
	}
	s.logger.Info("the cluster secret has changed; restarting the local store member",
		zap.Strings("secrets", s.trusted()))
	s.progress.restart()
	return true
}

// awaitsAbsentVoter reports whether the other voters would lack a quorum without m only because one of them is absent.
// With fewer than three voters, waiting would not help.
func (s *nodeStore) awaitsAbsentVoter(ctx context.Context, m *member) bool {
	peers := m.peers(nil)
	votes := isVoter(find(peers, m.id()))
	return votes && count(peers, isVoter) >= 3 && !s.canStop(ctx, m, false)
}

// lockUntilExpiry holds the membership lock for changeLockSeconds. It fails if acquisition takes longer than
// changeTimeout.
func lockUntilExpiry(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	lease, err := client.Grant(ctx, changeLockSeconds)
	if err != nil {
		return err
	}
	if err := lock(ctx, client, lease.ID); err != nil {
		unlock(ctx, client, lease.ID) // stale keys from failed attempts would livelock three or more members
		return err
	}
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	return err
}
