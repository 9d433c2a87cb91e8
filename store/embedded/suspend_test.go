package embedded

import (
	"fmt"
	"testing"
	"time"
)

func TestCanStopRequiresQuorumOfOthers(t *testing.T) {
	for _, c := range []struct {
		voters, learners, away int
		learns                 bool // the member is a learner
		fullDisk, largeFile    bool // whether it may stop for this reason
	}{
		{voters: 1},
		{voters: 1, learners: 1},
		{voters: 1, learners: 1, learns: true, fullDisk: true, largeFile: true},
		{voters: 3, fullDisk: true, largeFile: true},
		{voters: 3, away: 1},
		{voters: 5, fullDisk: true, largeFile: true},
		{voters: 5, away: 1, fullDisk: true}, // defragmentation waits, since it would leave no fault tolerance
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
		self := state{Member: 1}
		if c.learns {
			self.Member = uint64(len(peers))
		}
		if got := canStop(peers, self, replies, false); got != c.fullDisk {
			t.Errorf("%+v: canStop with a full disk = %t, want %t", c, got, c.fullDisk)
		}
		if got := canStop(peers, self, replies, true); got != c.largeFile {
			t.Errorf("%+v: canStop with a large file = %t, want %t", c, got, c.largeFile)
		}
	}
}

// Regression test: a follower replaced a leader with a slow disk, then stopped to defragment, which made the slow node
// the leader again.
func TestCanStopPostponesDefragmentationWhileAVoterIsDegraded(t *testing.T) {
	peers := []peer{{ID: 1, Address: "a"}, {ID: 2, Address: "b"}, {ID: 3, Address: "c"}}
	for _, c := range []struct {
		ownDisk time.Duration
		other   state
		want    bool
	}{
		{time.Millisecond, state{DiskLatency: 20 * time.Millisecond}, true},
		{time.Millisecond, state{DiskLatency: 300 * time.Millisecond}, false},
		{200 * time.Millisecond, state{DiskLatency: 300 * time.Millisecond}, true}, // all disks are slow
		{time.Millisecond, state{Bypassed: true}, false},
	} {
		c.other.Member = 2
		own, replies := state{Member: 1, DiskLatency: c.ownDisk}, map[string]state{"b": c.other, "c": {Member: 3}}
		if got := canStop(peers, own, replies, true); got != c.want {
			t.Errorf("canStop(own disk %s, voter %+v) = %t, want %t", c.ownDisk, c.other, got, c.want)
		}
		if !canStop(peers, own, replies, false) {
			t.Errorf("canStop(own disk %s, voter %+v) with a full disk = false, want true", c.ownDisk, c.other)
		}
	}
}
