package embedded

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/store/embedding"
)

// modelNode is a process in the model.
type modelNode struct {
	member            uint64 // member ID, kept after removal; 0 if it has never joined
	running           bool
	leaving, stopping bool
	begun             bool
}

// model is a cluster in which each step of plan and departure.next is atomic, as it is under the lock. All other
// events may happen between any two steps.
type model struct {
	t      *testing.T
	random *rand.Rand
	want   embedding.Peering
	nodes  []*modelNode
	peers  []peer
	leader uint64
	lastID uint64
	trace  []string
}

func newModel(t *testing.T, seed uint64, voters int) *model {
	return &model{
		t: t, random: rand.New(rand.NewPCG(seed, 0)),
		want:  embedding.Peering{Voters: voters, ReplaceAfter: 10 * time.Minute},
		nodes: []*modelNode{{member: 1, running: true}}, peers: []peer{{ID: 1, InStep: true}}, leader: 1, lastID: 1,
		trace: []string{fmt.Sprintf("seed %d, store.voters %d", seed, voters)},
	}
}

func (m *model) logf(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s\n%s\nleader %d, members %+v",
		strings.Join(m.trace, "\n"), fmt.Sprintf(format, args...), m.leader, m.peers)
}

// member returns the member with the given ID, or a zero peer.
func (m *model) member(id uint64) *peer {
	if i := slices.IndexFunc(m.peers, func(p peer) bool { return p.ID == id }); i >= 0 {
		return &m.peers[i]
	}
	return &peer{}
}

func (m *model) active() (n int) {
	for _, node := range m.nodes {
		if node.running && !node.leaving {
			n++
		}
	}
	return n
}

func (m *model) apply(next step) {
	m.logf("%+v", next)
	if id := next.promote + next.transfer; id != 0 && !isSuccessor(*m.member(id)) {
		m.fatalf("got successor %+v, want one that is active and up to date", *m.member(id))
	}
	switch {
	case next.promote != 0:
		m.member(next.promote).Learner = false
	case next.transfer != 0:
		m.leader = next.transfer
	case next.depart != 0:
		m.member(next.depart).Departed = true
	default:
		m.peers = slices.DeleteFunc(m.peers, func(p peer) bool { return p.ID == next.remove })
	}
	if leader := *m.member(m.leader); leader.ID == 0 || leader.Learner || !isUp(leader) || !hasQuorum(m.peers, isUp) {
		m.fatalf("got no leader or no quorum after a graceful step, want both")
	}
}

func (m *model) exit(n *modelNode) {
	n.running, n.stopping, n.begun = false, false, false
	m.member(n.member).Away, m.member(n.member).InStep = 1, false
}

// work runs one step of a node's background work, and reports whether anything changed.
func (m *model) work(n *modelNode, overdue bool) bool {
	own := m.member(n.member)
	switch {
	case !n.running:
		return false
	case n.stopping && n.member == 0:
		m.exit(n)
	case n.stopping:
		return m.handOver(n, overdue)
	case own.ID == 0 && !n.leaving && vacant(m.peers, &m.want):
		m.lastID++
		n.member = m.lastID
		m.logf("%d joins", n.member)
		m.peers = append(m.peers, peer{ID: n.member, Learner: true})
	case own.ID != 0 && !own.InStep:
		own.InStep = true
	default:
		return false
	}
	return true
}

func (m *model) handOver(n *modelNode, overdue bool) bool {
	d := departure{
		peers: m.peers, self: n.member, leader: m.leader, voters: m.want.Voters, begun: n.begun, overdue: overdue,
	}
	d.joining = slices.ContainsFunc(m.nodes, func(other *modelNode) bool {
		return other.running && !other.leaving && !isSuccessor(*m.member(other.member))
	})
	next, blocked := d.next()
	if blocked == noSuccessor {
		return false
	} else if blocked != noObstacle {
		m.fatalf("next() of %d = obstacle %d, want a step", n.member, blocked)
	}
	m.apply(next)
	n.begun = n.begun || next.promote != 0 || next.remove != 0
	if next.depart == n.member || next.remove == n.member {
		if own := *m.member(n.member); own.ID != 0 && !own.Learner && count(m.peers, isVoter, isSuccessor) == 0 {
			m.fatalf("%d exits, want an active voter first", n.member)
		}
		m.exit(n)
	}
	return true
}

func (m *model) lead(even time.Duration) bool {
	next := plan(m.peers, m.leader, &m.want, even)
	if next != (step{}) {
		m.apply(next)
	}
	return next != step{}
}

func (m *model) pass(d time.Duration) {
	for i := range m.peers {
		if m.peers[i].Away > 0 {
			m.peers[i].Away += d
		}
	}
}

func (m *model) signal(n *modelNode) {
	m.logf("%d drains", n.member)
	n.leaving, m.member(n.member).Leaving = true, true
}

func (m *model) restart(n *modelNode) {
	m.logf("%d returns", n.member)
	n.running, n.leaving = true, false
	own := m.member(n.member)
	own.Away, own.Leaving, own.Departed = 0, false, false
}

// crash kills a node if the store can tolerate it.
func (m *model) crash(n *modelNode) {
	without := slices.Clone(m.peers)
	for i := range without {
		if without[i].ID == n.member {
			without[i].Away = 1
		}
	}
	if !hasQuorum(without, isUp) || !n.leaving && m.active() == 1 {
		return
	}
	m.logf("%d crashes", n.member)
	if m.exit(n); m.leader == n.member {
		up := ids(m.peers, isVoter, isUp)
		m.leader = up[m.random.IntN(len(up))]
	}
}

func (m *model) randomEvent() {
	n := m.nodes[m.random.IntN(len(m.nodes))]
	switch event := m.random.IntN(20); {
	case event == 0 && len(m.nodes) < 12:
		m.nodes = append(m.nodes, &modelNode{running: true})
	case event == 1 && !n.running:
		m.restart(n)
	case event == 2 && n.running:
		m.crash(n)
	case event == 3:
		m.pass([]time.Duration{time.Second, restartGrace, time.Hour}[m.random.IntN(3)])
	case event == 4 && n.running && !n.leaving && m.active() > 1:
		m.signal(n)
	case event == 5 && m.random.IntN(10) == 0: // many at once
		for _, n := range m.nodes {
			if n.running && !n.leaving && m.active() > 1 {
				m.signal(n)
			}
		}
	case event < 9:
		n.stopping = n.running && n.leaving
	case event < 12:
		m.lead(time.Duration(m.random.IntN(2)) * time.Hour)
	default:
		m.work(n, m.random.IntN(2) == 0)
	}
}

// settle runs all nodes until nothing changes, and checks that every handover has finished.
func (m *model) settle() {
	for round, changed := 0, true; changed; round++ {
		if round > 200 {
			m.fatalf("the members still change after %d rounds", round)
		}
		if round == 5 {
			m.pass(electionGrace)
		}
		changed = m.lead(0)
		for _, n := range m.nodes {
			n.stopping = n.running && n.leaving
			changed = m.work(n, round > 5) || changed || round <= 5
		}
	}
	for _, n := range m.nodes {
		if n.stopping {
			m.fatalf("%d cannot finish its handover", n.member)
		}
	}
}

func TestPlanKeepsTheQuorumInRandomHistories(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1500) {
		m := newModel(t, seed, []int{1, 3, 5}[seed%3])
		for range m.random.IntN(10) {
			m.nodes = append(m.nodes, &modelNode{running: true})
		}
		if seed%2 == 0 {
			m.settle()
		}
		for range m.random.IntN(600) {
			m.randomEvent()
		}
		m.settle()
		m.pass(time.Hour)
		m.settle()
		tolerated := count(m.peers, isVoter, isUp) - count(m.peers, isVoter)/2 - 1
		if want := (min(m.active(), m.want.Voters) - 1) / 2; tolerated < want {
			m.fatalf("%d nodes tolerate %d failures in the end, want %d", m.active(), tolerated, want)
		}
	}
}

func TestPlanMovesNoDataInARollingRestart(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{3, 5} {
		for size := 3; size <= 12; size++ {
			m := newModel(t, 0, voters)
			for range size - 1 {
				m.nodes = append(m.nodes, &modelNode{running: true})
			}
			m.settle()
			before := ids(m.peers)
			for _, n := range m.nodes {
				m.signal(n)
				m.settle()
				m.pass(restartGrace / 2)
				m.settle()
				m.restart(n)
				m.settle()
			}
			if got := ids(m.peers); !slices.Equal(got, before) {
				m.fatalf("members of %d nodes = %v, want %v", size, got, before)
			}
		}
	}
}
