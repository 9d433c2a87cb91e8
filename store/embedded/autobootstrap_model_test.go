package embedded

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"klatch/store/internal/remote"
)

// bootstrapModel runs planBootstrap on five nodes. Replies arrive one at a time, so they may be missing or stale.
type bootstrapModel struct {
	nodes   [5]state
	replies [5][]state
	started int // number of clusters
	trace   []string
}

func newBootstrapModel(expect int) *bootstrapModel {
	m := &bootstrapModel{}
	names := []string{"n0", "n1", "n2", "n3", "n4"}
	for i, name := range names {
		m.nodes[i] = state{Node: name, Expected: names[:expect]}
	}
	return m
}

func (m *bootstrapModel) poll(i, j int) {
	if i != j && !slices.ContainsFunc(m.replies[i], func(s state) bool { return s.Node == m.nodes[j].Node }) {
		m.replies[i] = append(m.replies[i], m.nodes[j])
	}
}

func (m *bootstrapModel) loseDisk(i int) {
	m.nodes[i] = state{Node: m.nodes[i].Node, Expected: m.nodes[i].Expected}
	m.replies[i] = nil
	m.trace = append(m.trace, m.nodes[i].Node+" loses its disk")
}

// act lets a node join a cluster that has replied, or take its next step.
func (m *bootstrapModel) act(i int) {
	self, replies := &m.nodes[i], m.replies[i]
	m.replies[i] = nil
	leader := slices.IndexFunc(replies, state.Leads)
	switch next := planBootstrap(*self, replies); {
	case leader >= 0 && !self.Joined:
		self.Bootstrap = replies[leader].Bootstrap
		self.Joined = true
	case next.propose:
		self.Bootstrap = remote.Bootstrap{ClusterID: fmt.Sprint(len(m.trace)), Proposer: self.Node}
	case next.accept.ClusterID != "":
		self.Bootstrap = next.accept
	case next.start:
		self.Bootstrap.Proposer = ""
		self.Joined = true
		self.Member, self.Leader = 1, 1
		m.started++
	default:
		return
	}
	m.trace = append(m.trace, fmt.Sprintf("%s saves %+v", self.Node, self.Bootstrap))
}

// run takes random steps. fault, which may do nothing, gets a random node.
func (m *bootstrapModel) run(random *rand.Rand, fault func(node int)) {
	for range 1000 {
		switch i, dice := random.IntN(5), random.IntN(100); {
		case dice < 80:
			m.poll(i, random.IntN(5))
		case dice < 96:
			m.act(i)
		default:
			fault(i)
		}
	}
}

// heal runs enough rounds for a bootstrap, in which every node reaches all others.
func (m *bootstrapModel) heal() {
	for range 4 {
		for i := range m.nodes {
			for j := range m.nodes {
				m.poll(i, j)
			}
			m.act(i)
		}
	}
}

func TestBootstrapStartsNoSecondClusterWhileOneDiskSurvives(t *testing.T) {
	const seeds = 1000
	started := 0
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 0))
		expect := 1 + random.IntN(5)
		survivor := random.IntN(expect)
		m := newBootstrapModel(expect)
		m.run(random, func(node int) {
			if node != survivor {
				m.loseDisk(node)
			}
		})
		m.heal()
		if m.started > 1 {
			t.Fatalf("seed %d: got %d clusters, want at most 1:\n%s", seed, m.started, strings.Join(m.trace, "\n"))
		}
		started += m.started
	}
	if started < seeds/3 {
		t.Errorf("%d of %d runs started a cluster, want at least a third", started, seeds)
	}
}

func TestBootstrapCompletesWhileTheFirstDiskSurvives(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := newBootstrapModel(1 + random.IntN(5))
		m.run(random, func(node int) {
			if node != 0 {
				m.loseDisk(node)
			}
		})
		m.heal()
		if m.started != 1 {
			t.Fatalf("seed %d: got %d clusters, want 1:\n%s", seed, m.started, strings.Join(m.trace, "\n"))
		}
	}
}

func TestBootstrapIsBlocked(t *testing.T) {
	for name, change := range map[string]func(*bootstrapModel){
		"by another list":                 func(m *bootstrapModel) { m.nodes[1].Expected = []string{"n0", "n1"} },
		"by a missing node":               func(m *bootstrapModel) { m.nodes[2].Node = "other" },
		"by an unlisted node with a past": func(m *bootstrapModel) { m.nodes[4].Joined = true },
		"by the proposal of a former first node": func(m *bootstrapModel) {
			for i := range m.nodes {
				m.nodes[i].Bootstrap = remote.Bootstrap{ClusterID: "x", Proposer: "former"}
			}
		},
	} {
		m := newBootstrapModel(3)
		change(m)
		m.heal()
		if m.started != 0 {
			t.Errorf("%s: got a cluster, want none:\n%s", name, strings.Join(m.trace, "\n"))
		}
	}
}
