// Package drift detects settings that should be the same on all nodes but are not.
//
// The values do not fit into the gossiped metadata, so each node gossips a digest of them. A node that sees an
// unfamiliar digest fetches the values from that peer, once. Nodes that agree exchange no requests.
package drift

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
)

const (
	checkInterval = time.Second
	fetchTimeout  = 2 * time.Second
)

var valuesMethod = cluster.Method[struct{}, Settings]{Name: "settings.values", AnyMember: true}

// Settings holds a node's values of the settings that must agree, by key. Only keys that both nodes have are compared,
// since nodes may differ in their modules and releases.
type Settings map[string]string

// Digest returns the value for proto.NodeMeta.Settings.
func (s Settings) Digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", map[string]string(s))) // fmt sorts the keys
	return hex.EncodeToString(sum[:8])
}

// Local holds the settings of this node, which a reload may replace. Call Store before the other methods.
type Local struct{ atomic.Pointer[Settings] }

// Register lets peers fetch the settings.
func (l *Local) Register(mux *cluster.Mux) {
	cluster.Handle(mux, valuesMethod, func(context.Context, struct{}) (Settings, error) { return *l.Load(), nil })
}

// Watch reports health.SettingsDiffer while a live member has other values. It returns when ctx is done.
func (l *Local) Watch(ctx context.Context, peers cluster.Peers, problems *health.Problems) {
	known := map[string]Settings{}
	for clock.AwaitTick(ctx, checkInterval) == nil {
		s := *l.Load()
		known[s.Digest()] = s
		members := peers.Members()
		known = fetch(ctx, peers, members, known)
		differences := s.differences(members, known)
		problems.SetIf(len(differences) > 0, health.SettingsDiffer,
			"the nodes differ in their settings: %s. Give them the same values",
			strings.Join(differences, "; "))
	}
}

// fetch returns the settings of the live members by digest, and requests those that are not known. A member that does
// not reply is omitted until the next check; other problems report that it is unreachable.
func fetch(
	ctx context.Context, caller cluster.Caller, members []cluster.Member, known map[string]Settings,
) map[string]Settings {
	current := map[string]Settings{}
	for _, m := range members {
		digest := m.Meta.Settings
		if !m.Alive || current[digest] != nil {
			continue
		}
		if known[digest] != nil {
			current[digest] = known[digest]
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
		settings, err := cluster.Call(ctx, caller, m.Name, valuesMethod, struct{}{})
		cancel()
		if err == nil {
			current[settings.Digest()] = settings // the member may have restarted with other values
		}
	}
	return current
}

// differences describes each setting for which a live member has another value, and names the first such member.
func (s Settings) differences(members []cluster.Member, byDigest map[string]Settings) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		for _, m := range members {
			if other, has := byDigest[m.Meta.Settings][key]; m.Alive && has && other != s[key] {
				all = append(all, fmt.Sprintf("%s is %s here and %s on %s",
					key, cmp.Or(s[key], "empty"), cmp.Or(other, "empty"), m.Name))
				break
			}
		}
	}
	return all
}
