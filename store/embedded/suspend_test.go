package embedded

import (
	"fmt"
	"testing"
)

func TestCanStopRequiresQuorumOfOthers(t *testing.T) {
	for _, c := range []struct {
		voters, learners, away int
		learns                 bool // the member is a learner
		want                   bool
	}{
		{voters: 1},
		{voters: 1, learners: 1},
		{voters: 1, learners: 1, learns: true, want: true},
		{voters: 3, want: true},
		{voters: 3, away: 1},
		{voters: 5, want: true},
		{voters: 5, away: 1, want: true},
		{voters: 5, away: 2},
	} {
		var peers []peer
		replies := map[string]state{}
		for i := range c.voters + c.learners {
			p := peer{ID: uint64(i + 1), Address: fmt.Sprint(i), Learner: i >= c.voters}
			peers = append(peers, p)
			if i >= 1+c.away || c.learns {
				replies[p.Address] = state{Member: p.ID}
			}
		}
		self := uint64(1)
		if c.learns {
			self = uint64(len(peers))
		}
		if got := canStop(peers, self, replies); got != c.want {
			t.Errorf("%+v: canStop = %t, want %t", c, got, c.want)
		}
	}
}
