package cbnode

import (
	"maps"
	"slices"
)

// partition divides the servers and the clients into two sides.
type partition struct {
	user    string
	servers []*Server
	healed  chan struct{}
}

// Partition separates some servers, together with the clients that log in as user, from all other servers and clients.
// Replication and requests to the data service that would cross the partition wait until Heal.
//
// The servers keep their cluster map. One that is failed over does not learn of it, and serves its vBuckets as they
// were at that moment, until a rebalance adds it back.
func (c *Cluster) Partition(user string, servers ...*Server) {
	c.update(func() {
		c.partition = partition{user: user, servers: servers, healed: make(chan struct{})}
		for _, s := range servers {
			s.pinnedConfig = s.config(true)
		}
	})
}

// Heal ends the partition.
func (c *Cluster) Heal() {
	c.update(func() {
		close(c.partition.healed)
		c.partition = partition{}
		for _, s := range c.members {
			s.pinnedConfig = nil
		}
	})
}

func (s *Server) partitioned() bool { return slices.Contains(s.cluster.partition.servers, s) }

// keepVBuckets gives the server its own copy of each vBucket that is active on it.
func (s *Server) keepVBuckets() {
	s.stale = map[int]*vbucket{}
	for id, v := range s.cluster.vbuckets {
		if v.active() != s {
			continue
		}
		chain := slices.Repeat([]*Server{{phase: down}}, len(v.chain)) // no replica follows it anymore
		chain[0] = s
		kept := newVBucket(chain)
		kept.uuid = v.uuid
		kept.seqno = v.seqno
		kept.documents = maps.Clone(v.documents)
		kept.sync()
		s.stale[id] = kept
	}
}

// owned returns a vBucket if the server considers itself active for it, and otherwise nil.
func (s *Server) owned(id int) *vbucket {
	if all := s.cluster.vbuckets; id < len(all) && all[id].active() == s {
		return all[id]
	}
	return s.stale[id]
}

// waitHealed blocks while a partition separates the client from the server, and the server is running.
func (c *connection) waitHealed() {
	c.cluster.mu.Lock()
	p := c.cluster.partition
	separated := c.user != "" && (c.user == p.user) != c.server.partitioned()
	c.cluster.mu.Unlock()
	if separated {
		select {
		case <-p.healed:
		case <-c.ctx.Done():
		}
	}
}
