package resp

import (
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/keyspace/pubsub"
)

const (
	// FailoverInterval is how often to call [Server.AnnounceFailovers].
	FailoverInterval = 250 * time.Millisecond
	// peerDelay postpones announcing a peer until the clients that noticed its failure themselves have reconnected.
	// ioredis 5 closes for good if +switch-master arrives while it is looking for a master.
	peerDelay = time.Second
	// listedMaster is the name that SENTINEL MASTERS lists. The other queries accept any name.
	listedMaster = "mymaster"
	// A server remembers maxMasterNames names for each tenant, of at most maxMasterName bytes.
	maxMasterNames = 16
	maxMasterName  = 128
)

// sentinelChannels are the events on which Sentinel clients change their connections. No client may publish them.
var sentinelChannels = map[string]bool{
	"+switch-master": true, "switch-master": true, "+reset-master": true, "+reboot": true, "+sentinel": true,
	"+sdown": true, "-sdown": true, "+odown": true, "-odown": true, "+role-change": true, "+elected-leader": true,
	"+slave": true, "+convert-to-slave": true, "+slave-reconf-done": true, "+replica-reconf-done": true,
	"+failover-end": true, "+failover-end-for-timeout": true, "+fix-slave-config": true,
}

// isSentinelSubscription reports whether a channel or pattern covers only sentinelChannels. node-redis subscribes to
// patterns such as [-+]sdown, and forgets a Sentinel that closes the connection.
func isSentinelSubscription(name string) bool {
	if event, ok := strings.CutPrefix(name, "[-+]"); ok {
		return sentinelChannels["-"+event] && sentinelChannels["+"+event]
	}
	return sentinelChannels[name]
}

// failover is the state behind a Sentinel's announcements.
type failover struct {
	mu    sync.Mutex          // guards the fields below
	inUse map[string]seenNode // by ID: the nodes that have been the master, and have not been announced since
	names map[string][]string // by tenant space: the master names in queries, least recent first
	ready map[string]bool     // by ID: the peers that were ready at the last announcement
}

// seenNode is a node, and when it was last ready.
type seenNode struct {
	Node
	at time.Time
}

// remember records a master name, because clients ignore the announcements for other names.
func (f *failover) remember(space string, name []byte) {
	if space == "" || len(name) > maxMasterName || !isWord(string(name)) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	names := slices.DeleteFunc(f.names[space], func(known string) bool { return known == string(name) })
	f.names[space] = append(names[max(0, len(names)+1-maxMasterNames):], string(name))
}

// joined returns the peers that have become ready since the last call. The caller holds f.mu.
func (f *failover) joined(peers []Node) (joined []Node) {
	ready := make(map[string]bool, len(peers))
	for _, n := range peers {
		ready[n.ID] = n.Ready
		if n.Ready && !f.ready[n.ID] {
			joined = append(joined, n)
		}
	}
	f.ready = ready
	return joined
}

// AnnounceFailovers tells this node's subscribers about each master that is no longer ready, as soon as there is
// another. That includes peers: Jedis leaves a failed master only when a surviving Sentinel says so.
//
// It also announces new peers as Sentinels. node-redis replaces its configured Sentinels with those that were alive at
// the last event, so it would not know a node that has restarted since.
func (s *Server) AnnounceFailovers() {
	f := &s.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	self, peers := s.Topology()
	next, _ := master(self, peers)
	if !next.Ready {
		return
	}
	for _, n := range append(peers, self) {
		if _, used := f.inUse[n.ID]; used && n.Ready || n.ID == next.ID {
			f.inUse[n.ID] = seenNode{n, time.Now()}
		}
	}
	var lost []Node
	for id, n := range f.inUse {
		if id == self.ID && !self.Ready || time.Since(n.at) > peerDelay {
			lost = append(lost, n.Node)
			delete(f.inUse, id)
		}
	}
	joined := f.joined(peers)
	if len(lost) == 0 && len(joined) == 0 {
		return
	}
	for _, c := range s.clients() {
		info := c.info.Load()
		if info.subscriptions[pubsub.Channel]+info.subscriptions[pubsub.Pattern] == 0 {
			continue
		}
		names := append([]string{listedMaster}, f.names[info.space]...)
		slices.Sort(names)
		names = slices.Compact(names)
		for _, old := range lost {
			c.push(func() { c.writeFailover(names, old, next) })
		}
		for _, peer := range joined {
			c.push(func() { c.writeSentinel(names, peer, next) })
		}
	}
}

// writeFailover writes the events of a failover. node-redis reacts to +sdown, and the others to +switch-master.
func (c *connection) writeFailover(names []string, old, next Node) {
	for _, name := range names {
		c.writeEvent("+sdown", "master", name, c.eventAddress(old))
		c.writeEvent("+switch-master", name, c.eventAddress(old), c.eventAddress(next))
	}
}

// writeSentinel writes the events for a new Sentinel.
func (c *connection) writeSentinel(names []string, peer, master Node) {
	const channel = "+sentinel"
	if !c.subscribed.names[pubsub.Channel][channel] && !c.subscribed.names[pubsub.Pattern][channel] {
		return // an application's PSUBSCRIBE * does not expect it
	}
	for _, name := range names {
		c.writeEvent(channel, "sentinel", peer.ID, c.eventAddress(peer), "@", name, c.eventAddress(master))
	}
}

func (c *connection) eventAddress(n Node) string {
	host, port := c.resolve(n).hostPort()
	return host + " " + port
}

// writeEvent writes a Sentinel's event if the client has subscribed to it. It bypasses the hub, because this node's
// address may depend on the connection.
func (c *connection) writeEvent(channel string, words ...string) {
	m := pubsub.Message{Channel: channel, Payload: []byte(strings.Join(words, " "))}
	if c.subscribed.names[pubsub.Channel][channel] {
		c.writeMessage(m)
	}
	for pattern := range c.subscribed.names[pubsub.Pattern] {
		if keyspace.MatchContext(c.ctx, []byte(pattern), []byte(channel)) {
			m.Kind, m.Pattern = pubsub.Pattern, pattern
			c.writeMessage(m)
		}
	}
}
