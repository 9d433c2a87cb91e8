package actions

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"klatch/cluster"
)

// Affinity says which node owns a session's turn.
type Affinity struct {
	// Key is the session's secret. Clients choose their node by it (docs/reference/clients.md), so a client's call
	// usually arrives at the owner.
	Key string
	// Sticky, if set, names the node to which a load balancer sends all of the session's requests.
	Sticky string
}

// owners returns the nodes that may own a session's turn, in the order of preference. Nodes that serve the HTTP API
// are the only ones if there are any, because clients can choose no other.
func (t *Turns) owners(affinity Affinity) []string {
	if t.opts.Peers == nil || affinity.Sticky == t.opts.Node {
		return []string{t.opts.Node}
	}
	members := slices.DeleteFunc(t.opts.Peers.Members(), func(m cluster.Member) bool { return !m.Serves() })
	if slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == affinity.Sticky }) {
		return []string{affinity.Sticky, t.opts.Node}
	}
	if slices.ContainsFunc(members, servesAPI) {
		members = slices.DeleteFunc(members, func(m cluster.Member) bool { return !servesAPI(m) })
	}
	return append(t.rank(members, affinity.Key), t.opts.Node)
}

func servesAPI(m cluster.Member) bool { return m.Meta.HTTP != "" }

// rank returns the names of the members by rendezvous hashing, as clients compute it.
func (t *Turns) rank(members []cluster.Member, key string) []string {
	if len(members) == 1 {
		return []string{members[0].Name}
	}
	type scored struct {
		name  string
		score [sha256.Size]byte
	}
	all := make([]scored, len(members))
	for i, m := range members {
		all[i] = scored{m.Name, sha256.Sum256([]byte(t.opts.IDOf(m.Name) + key))}
	}
	slices.SortFunc(all, func(a, b scored) int { return bytes.Compare(b.score[:], a.score[:]) })
	names := make([]string, len(all), len(all)+1)
	for i, s := range all {
		names[i] = s.name
	}
	return names
}
