package remote

import "klatch/store/embedding"

var _ embedding.Lister = (*Client)(nil)

// positions is what one poll has shown of the members.
type positions struct {
	leader  uint64            // 0 if no leader has responded
	applied map[uint64]uint64 // see State.Applied; by the ID of each member that has responded
	newest  uint64            // the highest of those
}

func (c *Client) observePositions(states map[string]State) {
	found := positions{applied: map[uint64]uint64{}}
	best, led := Best(states)
	if led {
		found.leader = best.Member
	}
	for _, state := range states {
		if state.Member != 0 && state.Cluster == best.Cluster {
			found.applied[state.Member] = state.Applied
			found.newest = max(found.newest, state.Applied)
		}
	}
	c.positions.Store(&found)
}

// Members implements embedding.Lister.
func (c *Client) Members() (members []embedding.Member) {
	var polled positions
	if last := c.positions.Load(); last != nil {
		polled = *last
	}
	for _, p := range c.KnownPeers() {
		m := embedding.Member{
			Name: p.Name, Address: p.Address, Voter: !p.Learner, Leader: p.ID == polled.leader,
			Leaving: p.Leaving, Departed: p.Departed,
		}
		if applied, responds := polled.applied[p.ID]; responds {
			m.Responds = true
			m.Lag = polled.newest - applied
		}
		members = append(members, m)
	}
	return members
}
