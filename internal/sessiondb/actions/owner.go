package actions

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"klatch/cluster"
)

// Affinity says which node owns a session's turn.
type Affinity struct {
	// Key is the session's secret. Clients choose their node by it (docs/contributing/clients.md), so a client's call
	// usually arrives at the owner.
	Key string
	// Sticky, if set, names the node to which a load balancer sends all of the session's requests.
	Sticky string
}

// rosterLife is how long a roster is reused. Listing the members and computing their IDs would otherwise be the largest
// cost of a turn. Nodes learn of a change of members at different times anyway.
const rosterLife = 100 * time.Millisecond

// roster is an immutable list of the members that may own turns.
type roster struct {
	listed  time.Time
	serving []string // the names of all members that serve requests
	// candidates are those that serve the HTTP API, because clients can choose no other. If none does, they are all.
	candidates []candidate
}

type candidate struct {
	name, id string
	score    [sha256.Size]byte // for one session; zero in a roster
}

// owners returns the nodes that may own a session's turn, in the order of preference.
func (t *Turns) owners(affinity Affinity) []string {
	if t.opts.Peers == nil || affinity.Sticky == t.opts.Node {
		return []string{t.opts.Node}
	}
	members := t.currentRoster()
	if slices.Contains(members.serving, affinity.Sticky) {
		return []string{affinity.Sticky, t.opts.Node}
	}
	return append(members.rank(affinity.Key), t.opts.Node)
}

func (t *Turns) currentRoster() *roster {
	if last := t.roster.Load(); last != nil && time.Since(last.listed) < rosterLife {
		return last
	}
	next := &roster{listed: time.Now()}
	members := slices.DeleteFunc(t.opts.Peers.Members(), func(m cluster.Member) bool { return !m.Serves() })
	anyServesAPI := slices.ContainsFunc(members, servesAPI)
	for _, m := range members {
		next.serving = append(next.serving, m.Name)
		if servesAPI(m) || !anyServesAPI {
			next.candidates = append(next.candidates, candidate{name: m.Name, id: t.opts.IDOf(m.Name)})
		}
	}
	t.roster.Store(next)
	return next
}

func servesAPI(m cluster.Member) bool { return m.Meta.HTTP != "" }

// rank returns the names of the candidates by rendezvous hashing, as clients compute it.
func (r *roster) rank(key string) []string {
	ranked := r.candidates
	if len(ranked) > 1 {
		ranked = slices.Clone(ranked)
		for i, c := range ranked {
			ranked[i].score = sha256.Sum256([]byte(c.id + key))
		}
		slices.SortFunc(ranked, func(a, b candidate) int { return bytes.Compare(b.score[:], a.score[:]) })
	}
	names := make([]string, len(ranked), len(ranked)+1)
	for i, c := range ranked {
		names[i] = c.name
	}
	return names
}
