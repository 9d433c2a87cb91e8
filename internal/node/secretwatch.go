package node

import (
	"context"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
)

// otherSecretWindow is how long a message with another secret explains a missing member. It covers two of the sender's
// attempts to join.
const otherSecretWindow = 40 * time.Second

// watchSecret maintains health.SecretDiffers until ctx is done.
func (m *membership) watchSecret(ctx context.Context, problems *health.Problems) {
	for clock.AwaitTick(ctx, reloadInterval) == nil {
		problems.Set(health.SecretDiffers, m.diagnoseSecret(problems))
	}
}

func (m *membership) diagnoseSecret(problems *health.Problems) string {
	// Anyone can send such a message, so it counts only while the embedded store lacks a member.
	lacksMember := slices.ContainsFunc([]health.Kind{
		health.NoQuorum, health.MemberAway, health.StoreWaiting, health.Bootstrapping,
	}, problems.Has)
	switch {
	case m.secretFileReplaced():
		return "the cluster secret in the secret file differs from the one in use, so this node cannot rejoin after " +
			"a restart: put the previous secret back, or restart all nodes at once with the new one"
	case lacksMember && m.cluster.SawOtherKey(otherSecretWindow):
		return "the nodes have different cluster secrets, so they cannot reach each other: " +
			"give all nodes the same secret file, and restart those that had another one"
	}
	return ""
}

// secretFileReplaced reports whether the secret file has none of the secrets in use. During a rotation, it has some.
func (m *membership) secretFileReplaced() bool {
	file, ok := m.keeper.(secret.File)
	if !ok {
		return false
	}
	inUse := m.keys.Secrets()
	saved, err := file.Load()
	return err == nil && !slices.ContainsFunc(saved, func(s secret.Secret) bool { return slices.Contains(inUse, s) })
}
