package embedded

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"klatch/store"
)

var _ store.Describer = (*Store)(nil)

// Describe implements store.Describer.
func (s *Store) Describe(context.Context) string {
	if !s.Connected() {
		text := s.waitsFor()
		return strings.ToUpper(text[:1]) + text[1:] + "."
	}
	return describe(s.KnownPeers(), s.peering.Voters)
}

// waitsFor says what this node needs before it can use the store.
func (s *Store) waitsFor() string {
	if voters := names(s.KnownPeers(), isVoter); len(voters) > 0 {
		return fmt.Sprintf("this node waits for more of the nodes that have the data: %s", list(voters))
	}
	if s.revision.Load() > 0 {
		return fmt.Sprintf("this node asks the others whether they have newer data, for at most %s: %s", aloneAfter, strings.Join(s.peering.Seeds, ", "))
	}
	return fmt.Sprintf("this node has no data yet and waits for its cluster: %s; if there is none, run klatch init on one machine", strings.Join(s.peering.Seeds, ", "))
}

// describe says where the data is, and which failures the store survives. At most limit nodes may have the data.
func describe(peers []peer, limit int) string {
	if len(peers) == 0 {
		return "The data is on other nodes."
	}
	all, voters := names(peers, func(peer) bool { return true }), names(peers, isVoter)
	away := names(peers, func(p peer) bool { return !p.Learner && p.Away > 0 })
	text := "The data is on " + list(all)
	spare := (len(voters)-1)/2 - len(away) // how many more voters may fail
	switch {
	case len(all) == 1 && limit == 1:
		return text + " only, because store.voters is 1. Set it to 3 on three machines, so that any one of them may fail."
	case len(all) == 1:
		return text + " only. Run klatch on two more machines, so that any one of the three may fail."
	case spare < 0 && len(away) == 1:
		return fmt.Sprintf("%s. %s, so no session can be saved until it is back.", text, silent(away))
	case spare == -1:
		return fmt.Sprintf("%s. %s, so no session can be saved until one of them is back.", text, silent(away))
	case spare < 0:
		return fmt.Sprintf("%s. %s, so no session can be saved until %d of them are back.", text, silent(away), -spare)
	case len(voters) == 1:
		return fmt.Sprintf("%s. If %s fails, no session can be saved until it is back; run a third klatch, it may be tiny, on the machine of the load balancer.", text, voters[0])
	case len(away) == 0 && spare == 0:
		return fmt.Sprintf("%s. If %s fails, no session can be saved until it is back.", text, strings.Join(voters, " or "))
	case len(away) > 0 && spare < 1:
		return fmt.Sprintf("%s. %s. If another one fails too, no session can be saved until one is back.", text, silent(away))
	case len(away) > 0 && spare == 1:
		return fmt.Sprintf("%s. %s; any one of the others may fail.", text, silent(away))
	case spare == 1:
		return text + "; any one of them may fail."
	default:
		return fmt.Sprintf("%s; any %d of them may fail.", text, spare)
	}
}

// awayPatience is how long a member may be away before operators are told. A restart is faster.
const awayPatience = 10 * time.Second

// missing says which members are away, if the store does not survive a further failure because of them.
func missing(peers []peer) string {
	away := names(peers, func(p peer) bool { return p.Away > awayPatience })
	missingVoters := names(peers, func(p peer) bool { return !p.Learner && p.Away > awayPatience })
	voters := names(peers, isVoter)
	if len(away) == 0 || len(voters) > 1 && (len(voters)-1)/2 > len(missingVoters) {
		return ""
	}
	return fmt.Sprintf("%s, and the store survives no further failure: start it again, or another node in its place", silent(away))
}

// silent says that these nodes do not answer.
func silent(names []string) string {
	if len(names) == 1 {
		return names[0] + " does not answer"
	}
	return list(names) + " do not answer"
}

// names returns the names of those peers that meet the condition.
func names(peers []peer, condition func(peer) bool) []string {
	var found []string
	for _, p := range peers {
		if name := p.Name; condition(p) {
			if name == "" {
				name = p.Address
			}
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return found
}

// list returns "a", "a and b", or "a, b and c".
func list(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " and " + words[last]
}
