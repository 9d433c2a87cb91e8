package admin

import (
	"cmp"
	"slices"

	"klatch/proto"
	"klatch/store/embedding"
)

// StorePart is a member's part in the embedded store. It is zero for a member that holds no data.
type StorePart struct {
	Role   string  `json:"role,omitempty"` // "voter" or "spare"
	Leader bool    `json:"leader,omitempty"`
	Lag    *uint64 `json:"lag,omitempty"` // see embedding.Member; nil unless its part of the store responds
}

// Stopped is the state of a node that has shut down gracefully, but still belongs to the embedded store.
const Stopped = "stopped"

// withRoles gives the members their roles, and adds the holders of data that gossip does not list.
func withRoles(members []Member, holders []embedding.Member) []Member {
	for _, holder := range holders {
		i := slices.IndexFunc(members, func(m Member) bool {
			return m.Name == holder.Name || (holder.Name == "" && m.Address == holder.Address)
		})
		if i < 0 {
			i = len(members)
			members = append(members, Member{Name: cmp.Or(holder.Name, holder.Address), State: stateOf(holder)})
		}
		members[i].Address = cmp.Or(members[i].Address, holder.Address)
		members[i].StorePart = StorePart{Role: "spare", Leader: holder.Leader}
		if holder.Voter {
			members[i].Role = "voter"
		}
		if holder.Responds {
			members[i].Lag = new(holder.Lag)
		}
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return members
}

// stateOf returns the state of a holder that is outside gossip. A node opens its store before it joins, and hands the
// store over after it has left.
func stateOf(holder embedding.Member) string {
	switch {
	case holder.Responds && (holder.Leaving || holder.Departed):
		return proto.Draining.String()
	case holder.Responds:
		return proto.Joining.String()
	case holder.Departed:
		return Stopped
	}
	return failed
}

// faultTolerance returns how many more voters may fail without stopping writes. It is negative without a quorum, and
// nil if there are no voters.
func faultTolerance(holders []embedding.Member) *int {
	voters, up := 0, 0
	for _, holder := range holders {
		if holder.Voter {
			voters++
		}
		if holder.Voter && holder.Responds && !holder.Departed {
			up++
		}
	}
	if voters == 0 {
		return nil
	}
	return new(up - (voters/2 + 1))
}
