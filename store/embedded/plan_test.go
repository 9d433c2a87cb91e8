package embedded

import (
	"testing"
	"time"

	"klatch/store/embedding"
)

func TestPlan(t *testing.T) {
	const short, long = time.Second, time.Hour
	voter := func(id uint64, away time.Duration) peer { return peer{ID: id, Away: away, InStep: away == 0} }
	learner := func(id uint64, away time.Duration) peer {
		return peer{ID: id, Away: away, InStep: away == 0, Learner: true}
	}
	behind := peer{ID: 9, Learner: true}
	three := []peer{voter(1, 0), voter(2, 0), voter(3, 0)}
	for name, test := range map[string]struct {
		peers  []peer
		voters int
		even   time.Duration
		want   step
	}{
		"one node":                         {peers: []peer{voter(1, 0)}},
		"the second node stays a learner":  {peers: []peer{voter(1, 0), learner(2, 0)}},
		"the third one is not in step yet": {peers: []peer{voter(1, 0), learner(2, 0), behind}},
		"three nodes": {
			peers: []peer{voter(1, 0), learner(2, 0), learner(3, 0)}, want: step{promote: 2},
		},
		"the second half of three nodes": {
			peers: []peer{voter(1, 0), voter(2, 0), learner(3, 0)}, want: step{promote: 3},
		},
		"the third one fails between":       {peers: []peer{voter(1, 0), voter(2, 0), learner(3, short)}, even: short},
		"the third one needs long to start": {peers: []peer{voter(1, 0), voter(2, 0), behind}, even: 2 * pairGrace},
		"the third one receives its snapshot": { // see pollMembers
			peers: []peer{voter(1, 0), voter(2, 0), learner(3, 1)}, even: 2 * joinGrace,
		},
		"the third one fails for good": {
			peers: []peer{voter(1, 0), voter(2, 0), learner(3, pairGrace)}, even: 2 * pairGrace, want: step{remove: 2},
		},
		"it never gets in step": {
			peers: []peer{voter(1, 0), voter(2, 0), behind}, even: long, want: step{remove: 2},
		},
		"it stays away": {
			peers: []peer{voter(1, 0), voter(2, 0), learner(3, short)}, even: long, want: step{remove: 2},
		},
		"three voters": {peers: three},
		"four nodes":   {peers: append(three[:3:3], learner(4, 0)), voters: 5},
		"five nodes": {
			peers: append(three[:3:3], learner(4, 0), learner(5, 0)), voters: 5, want: step{promote: 4},
		},
		"a spare stays a learner": {peers: append(three[:3:3], learner(4, 0))},
		"too many spares": {
			peers: append(three[:3:3], learner(4, 0), learner(5, 0), learner(6, 0), learner(7, 0)),
			want:  step{remove: 4},
		},
		"a departed voter restarts": {
			peers: append(three[:2:2], peer{ID: 3, Away: short, Departed: true}, learner(4, 0)),
		},
		"a departed voter stays away": {
			peers: append(three[:2:2], peer{ID: 3, Away: restartGrace, Departed: true}, learner(4, 0)),
			want:  step{remove: 3},
		},
		"a leaving learner is not promoted": {
			peers: append(three[:2:2], peer{ID: 3, Learner: true, InStep: true, Leaving: true}),
		},
		"the successor of a leader stays": {
			peers: []peer{{ID: 1, InStep: true, Leaving: true}, voter(2, 0)}, voters: 1,
		},

		"five voters are too many now": {
			peers: append(three[:3:3], voter(4, short), voter(5, 0)), want: step{remove: 4},
		},
		"the second half of five to three": {peers: append(three[:3:3], voter(5, 0)), want: step{remove: 2}},
		"three voters are too many now":    {peers: three, voters: 1, want: step{remove: 2}},
		"the second half of three to one":  {peers: three[:2], voters: 1, want: step{remove: 2}},
		"the last voter stays the only one": {
			peers: append(three[:1:1], learner(2, 0), learner(3, 0)), voters: 1, want: step{remove: 2},
		},

		"a voter restarts": {
			peers: []peer{voter(1, 0), voter(2, short), voter(3, 0), learner(4, 0)}, voters: 5,
		},
		"a voter is lost": {
			peers: []peer{voter(1, 0), voter(2, long), voter(3, 0), learner(4, 0)}, want: step{remove: 2},
		},
		"a voter is lost and has no spare": {peers: []peer{voter(1, 0), voter(2, long), voter(3, 0)}},
		"one of five is lost":              {peers: append(three[:3:3], voter(4, 0), voter(5, long)), voters: 5},
		"two of five are lost": {
			peers: append(three[:3:3], voter(4, long), voter(5, long)), voters: 5, want: step{remove: 4},
		},
		"the second half of two lost ones": {
			peers: append(three[:3:3], voter(5, long)), voters: 5, want: step{remove: 5},
		},
		"a lost learner blocks no place": {
			peers: []peer{voter(1, 0), voter(2, 0), voter(3, 0), learner(4, long)}, want: step{remove: 4},
		},
		"a lost learner that may come back": {peers: []peer{voter(1, 0), learner(2, long)}},
	} {
		t.Run(name, func(t *testing.T) {
			if test.voters == 0 {
				test.voters = 3
			}
			if got := plan(test.peers, 1, &embedding.Peering{Voters: test.voters, ReplaceAfter: 10 * time.Minute},
				test.even); got != test.want {
				t.Errorf("plan() = %+v, want %+v", got, test.want)
			}
		})
	}
}

func TestDescribe(t *testing.T) {
	voter := func(name string, away time.Duration) peer { return peer{Name: name, Away: away} }
	for _, test := range []struct {
		peers         []peer
		want, problem string
	}{
		{
			[]peer{voter("a", 0)},
			"The data is on a only. Run klatch on two more machines to tolerate one failure.", "",
		},
		{[]peer{voter("a", 0), {Name: "b", Learner: true}},
			"The data is on a and b. If a fails, writes stop until it returns; run a third node, " +
				"with as much memory, on the load balancer's host.", ""},
		{[]peer{voter("a", 0), {Name: "b", Learner: true}, {Name: "c", Learner: true}},
			"The data is on a, b and c. Until the other nodes have caught up, writes depend on a.", ""},
		{
			[]peer{voter("a", 0), voter("b", 0)},
			"The data is on a and b. If a or b fails, writes stop until it returns.", "",
		},
		{
			[]peer{voter("a", 0), voter("b", 0), voter("c", 0)}, "The data is on a, b and c; any one of them may fail.",
			"",
		},
		{[]peer{voter("a", 0), voter("b", 0), voter("c", time.Minute)},
			"The data is on a, b and c. c is unreachable. If another node fails, " +
				"writes stop until one returns.",
			"the store cannot tolerate another failure, because c is unreachable: wait, " +
				"and check the process, the machine and the network there. Only if c will never return, " +
				"start a replacement, or shrink the cluster with klatch members remove c"},
		{[]peer{voter("a", 0), voter("b", 0), {Name: "c", Departed: true}, {Name: "d", Learner: true, Away: 1}},
			"The data is on a, b and c. c has stopped. If another node fails, writes stop until one returns.",
			"the store cannot tolerate another failure, because c has stopped: " +
				"start c again before you stop the next node"},
		{[]peer{voter("a", 0), voter("b", time.Minute), {Name: "c", Departed: true}},
			"The data is on a, b and c. c has stopped, and b is unreachable, so writes stop until one of them returns.",
			""},
		{[]peer{voter("a", 0), voter("b", time.Minute), voter("c", time.Minute)},
			"The data is on a, b and c. b and c are unreachable, so writes stop until one of them returns.",
			""},
		{
			[]peer{voter("a", time.Second), {Name: "b", Learner: true}},
			"The data is on a and b. a is unreachable, so writes stop until it returns.", "",
		},
		{[]peer{voter("a", 0), voter("b", time.Second), voter("c", time.Second)},
			"The data is on a, b and c. b and c are unreachable, so writes stop until one of them returns.",
			""},
		{
			[]peer{voter("a", 0), voter("b", 0), voter("c", 0), voter("d", 0), voter("e", time.Minute)},
			"The data is on a, b, c, d and e. e is unreachable; any one of the others may fail.", "",
		},
		{
			[]peer{voter("a", 0), voter("b", 0), voter("c", 0), voter("d", 0), voter("e", 0)},
			"The data is on a, b, c, d and e; any 2 of them may fail.", "",
		},
	} {
		if got := describe(test.peers, 3); got != test.want {
			t.Errorf("describe() = %q, want %q", got, test.want)
		}
		if got := missing(test.peers); got != test.problem {
			t.Errorf("missing() = %q, want %q", got, test.problem)
		}
	}
	const want = "The data is on a only, because store.voters is 1. Set it to 3 on three machines, " +
		"so that any one of them may fail."
	if got := describe([]peer{voter("a", 0)}, 1); got != want {
		t.Errorf("describe() = %q, want %q", got, want)
	}
}

func TestStartingMemberIsAwaitedOnlyIfItCompletesAQuorum(t *testing.T) {
	own, up, away := peer{Address: "own", Away: 1}, peer{}, peer{Away: 1}
	for name, c := range map[string]struct {
		peers []peer
		want  bool
	}{
		"one other voter of three":  {[]peer{own, up, away}, true},
		"no other voter":            {[]peer{own, away, away}, false},
		"the other one is stopping": {[]peer{own, {Leaving: true}, away}, false},
		"one other voter of five":   {[]peer{own, up, away, away, away}, false},
		"a learner":                 {[]peer{{Address: "own", Away: 1, Learner: true}, up, away, away}, false},
	} {
		if got := completesQuorum(c.peers, "own"); got != c.want {
			t.Errorf("%s: completesQuorum() = %t, want %t", name, got, c.want)
		}
	}
}
