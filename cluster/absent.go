package cluster

import (
	"net/netip"
	"slices"
	"time"
)

// Absent is a node that belongs to the cluster according to the store, but is not a live member.
type Absent struct {
	Name string
	// Registered means that its record has not expired, so it may be alive. It then counts as failed only once an
	// attempt to join it at Address has failed.
	Registered bool
	Address    string
}

type absentee struct {
	Absent
	since time.Time
}

// SetAbsent makes [Cluster.Members] list the nodes as failed, even if this node has never met them. It replaces the
// nodes of the previous call.
func (c *Cluster) SetAbsent(nodes []Absent) {
	m := c.members
	m.mu.Lock()
	defer m.mu.Unlock()
	absent := make(map[string]absentee, len(nodes))
	for _, node := range nodes {
		since := m.now()
		if before, known := m.absent[node.Name]; known {
			since = before.since
		}
		absent[node.Name] = absentee{node, since}
	}
	m.absent = absent
}

// appendAbsent adds the absent nodes that are not in listed. The caller holds the lock.
func (m *members) appendAbsent(listed []Member) []Member {
	for name, node := range m.absent {
		addr, _ := netip.ParseAddrPort(node.Address)
		mayBeAlive := node.Registered && m.attempts[addr] == nil
		if !mayBeAlive && !slices.ContainsFunc(listed, func(known Member) bool { return known.Name == name }) {
			listed = append(listed, Member{Name: name, Address: node.Address, FailedFor: m.now().Sub(node.since)})
		}
	}
	return listed
}
