package appcache

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// This file decides which node owns a key, including the moves that gossip has not made known yet.

// forwardFor is how long a node passes on the calls for keys that it has handed over. By then, gossip has reached all.
const forwardFor = time.Minute

// moves is this node's knowledge of handovers. The zero value is ready to use.
type moves struct {
	joining atomic.Bool // Join has been called
	leaving atomic.Bool
	pulling sync.RWMutex // held for reading by each pull, so that Leave can wait for them

	mu        sync.Mutex                 // guards the fields below
	period    *period                    // nil until the first call
	transfers map[proto.Sender]*transfer // by the node that takes the keys
	// owning is true for the members that have requested their keys, and false for those that have handed them over.
	owning map[proto.Sender]bool
}

// period is the time between the starts of two transfers. A transfer waits for the calls of the earlier periods, since
// those still use the entries that it is about to send.
type period struct {
	calls    sync.WaitGroup
	ended    chan struct{}
	previous *period // guarded by moves.mu; nil once its calls have ended
}

// canOwn reports whether a member can hold keys. A Go program's node without the HTTP API holds none.
func canOwn(m cluster.Member) bool { return m.Alive && !m.Unregistered && m.Meta.HTTP != "" }

func senderOf(m cluster.Member) proto.Sender {
	return proto.Sender{Node: m.Name, Incarnation: m.Incarnation}
}

// owners returns the nodes that own keys, or else this one. A joining node owns its keys once it has requested them,
// and a draining node until it has handed them over.
func (s *Service) owners() (names []string) {
	members := s.members()
	s.moves.mu.Lock()
	defer s.moves.mu.Unlock()
	for _, m := range members {
		owns, known := s.moves.owning[senderOf(m)]
		if canOwn(m) && (owns || (!known && m.Meta.State != proto.Joining)) {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return []string{s.opts.Self.Node}
	}
	return names
}

// enter adds a call to the current period, whose calls.Done the caller must call. If this node has handed over any of
// the keys to a live node, enter also returns where each key belongs.
func (m *moves) enter(s *Service, keys []string) (*period, assignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.period == nil {
		m.period = &period{ended: make(chan struct{})}
	}
	m.period.calls.Add(1)
	maps.DeleteFunc(m.transfers, func(_ proto.Sender, t *transfer) bool { return time.Since(t.began) > forwardFor })
	if len(m.transfers) == 0 {
		return m.period, nil
	}
	takers := slices.DeleteFunc(s.members(), func(member cluster.Member) bool {
		return !canOwn(member) || m.transfers[senderOf(member)] == nil
	})
	parts := assignment{}
	for i, key := range keys {
		node := s.opts.Self.Node
		for _, taker := range takers {
			if cluster.Owner(m.transfers[senderOf(taker)].owners, key) == taker.Name {
				node = taker.Name
			}
		}
		parts[node] = append(parts[node], i)
	}
	if len(parts[s.opts.Self.Node]) == len(keys) {
		return m.period, nil
	}
	return m.period, parts
}

// begin makes this node pass on the calls for a transfer's keys. It returns once no earlier call is running.
func (m *moves) begin(to proto.Sender, t *transfer) {
	m.mu.Lock()
	if m.transfers == nil {
		m.transfers = map[proto.Sender]*transfer{}
	}
	m.transfers[to] = t
	current := &period{ended: make(chan struct{}), previous: m.period}
	m.period = current
	var earlier []*period
	for p := current.previous; p != nil; p = p.previous {
		earlier = append(earlier, p)
	}
	m.mu.Unlock()

	if len(earlier) > 0 {
		close(earlier[0].ended)
	}
	for _, p := range earlier {
		p.calls.Wait()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	current.previous = nil
}

// transferTo returns the transfer to a node, or nil.
func (m *moves) transferTo(node proto.Sender) *transfer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.transfers[node]
}

// endTransfer makes this node serve the keys that it has handed over to a node, because it is about to get them back.
func (m *moves) endTransfer(node proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.transfers, node)
}

// setOwning records that a member has joined the owners, or has left them for good. It forgets the former members.
func (s *Service) setOwning(node proto.Sender, owns bool) {
	owning := map[proto.Sender]bool{node: owns}
	members := s.members()
	s.moves.mu.Lock()
	defer s.moves.mu.Unlock()
	for _, m := range members {
		if owned, known := s.moves.owning[senderOf(m)]; known && (senderOf(m) != node || !owned) {
			owning[senderOf(m)] = owned
		}
	}
	s.moves.owning = owning
}

// isOwning reports whether setOwning has been called for a member that has not left.
func (m *moves) isOwning(node proto.Sender) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.owning[node]
}
