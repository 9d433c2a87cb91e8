package embedded

import (
	"testing"
	"time"

	"klatch/internal/telemetry/outlier"
)

func TestLeaderWatchTakesOverOnlyWithAQuorumOfFasterVoters(t *testing.T) {
	const self, leader, fast, slow = 2, 1, time.Millisecond, 400 * time.Millisecond
	for name, c := range map[string]struct {
		voters, distrusting       int // distrusting counts the other followers that distrust the leader
		leader, others, disk, lag time.Duration
		want                      bool
	}{
		"slow leader":            {3, 1, slow, fast, fast, time.Minute, true},
		"slow leader of five":    {5, 2, slow, fast, fast, time.Minute, true},
		"fast leader":            {3, 1, fast, fast, fast, time.Minute, false},
		"one stall":              {3, 1, slow, fast, fast, time.Second, false},
		"only this link is slow": {3, 0, slow, fast, fast, time.Minute, false},
		"minority of five":       {5, 1, slow, fast, fast, time.Minute, false},
		"all links are slow":     {3, 1, slow, slow / 2, fast, time.Minute, false},
		"all disks are slow":     {3, 1, slow, fast, slow / 2, time.Minute, false},
	} {
		w, got := leaderWatch{leader: leader, links: map[uint64]*voterLink{}}, false
		for at := time.Duration(0); at < 5*time.Second; at += outlier.Interval {
			if at < c.lag {
				w.link(leader).history.Add(c.leader)
			} else {
				w.link(leader).history.Add(fast)
			}
			for i := range c.voters - 2 {
				link, reply := w.link(uint64(self+1+i)), &state{}
				if i < c.distrusting {
					reply.Distrusts = leader
				}
				link.state.Store(reply)
				link.history.Add(c.others)
			}
			_, due := w.judge(time.Unix(1, 0).Add(at), self, c.voters, c.disk)
			got = got || due
		}
		if got != c.want {
			t.Errorf("%s: takeover = %v, want %v", name, got, c.want)
		}
	}
}
