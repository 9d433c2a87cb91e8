package cluster

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"klatch/internal/concurrency/task"
	"klatch/proto"
)

// Cluster is one node's membership and bus. It is safe for concurrent use.
type Cluster struct {
	*shared
	opts        Options
	memberlist  *memberlist.Memberlist
	address     string // copied at startup, because memberlist mutates its nodes; see newPeer
	broadcaster *broadcaster
	receiver    *receiver
	relay       *relay
	peerStreams *peerStreams
	transport   *guardedTransport
	calls       *calls
	guard       *guard
	memberLog   *logWriter
	recent      func() []proto.Notification // see Services

	meta atomic.Pointer[proto.NodeMeta] // what this node gossips about itself; replaced under update

	attached     atomic.Bool  // Start has provided the services
	accepted     atomic.Int32 // inbound bus connections and streams
	catchUpUntil atomic.Int64 // see CatchUp; in Unix nanoseconds

	joins       task.Group      // runs keepJoining and the calls of Join
	joining     context.Context // canceled by Leave and Close, to stop keepJoining
	stopJoining context.CancelFunc
	seedsTried  chan struct{} // closed when each seed has been tried once
	refused     error         // see Refused; set before seedsTried is closed

	stopWorkers chan struct{} // closed to stop the broadcaster and receiver
	working     sync.WaitGroup

	rekey sync.Mutex // held while the keys change
	leave sync.Mutex // held while leaving or closing
	// update is a lock that serializes announcements, which memberlist cannot run concurrently. It is a channel because
	// its holder waits for a timer, and a blocked mutex would stop the synctest clock.
	update chan struct{}
}

// shared holds the state common to broadcaster, receiver and calls.
type shared struct {
	self    proto.Sender
	now     func() time.Time
	log     *zap.Logger
	gate    Gate
	health  *peerHealth
	senders *senders
	members *members
	conns   *connections
	stats   *counters

	seq atomic.Uint64 // the last batch number that this node has used
}

const (
	// streamTimeout bounds each step of a TCP exchange, so that an unresponsive address cannot block the node.
	streamTimeout = 2 * time.Second
	// confirmWithin is the timeout of Confirm.
	confirmWithin = time.Second
)

// New creates a cluster without members, which does not use the network until [Cluster.Start]. In between, the caller
// builds the services that need the cluster. They may already publish: the peers later detect a gap, and raise their
// staleness barriers. Call Close to release the cluster, or Leave once it has started.
func New(opts Options) (*Cluster, error) {
	opts, err := opts.complete()
	if err != nil {
		return nil, err
	}
	keyring, err := newKeyring(opts.Keys)
	if err != nil {
		return nil, err
	}
	c := newCluster(opts, keyring)
	if c.peerStreams.certificate, err = newCertificate(); err != nil {
		return nil, err
	}
	c.working.Go(func() { c.broadcaster.run(c.stopWorkers) })
	return c, nil
}

// Start makes this node a member, begins to process messages, and joins the seeds in the background. Call it once,
// after all RPC handlers have been registered, and before Address, Join, Leave and the methods that announce metadata.
func (c *Cluster) Start(services Services) error {
	services, err := services.complete()
	if err != nil {
		return err
	}
	c.attach(services)
	conf := c.configure(c.opts)
	c.memberlist, err = memberlist.Create(conf)
	c.transport.listen(c.accept) // even if Create failed: Shutdown may wait for connections to be accepted
	if err != nil {
		return errors.Join(fmt.Errorf("start membership: %w", err), conf.Transport.Shutdown())
	}
	c.address = c.memberlist.LocalNode().Address()
	c.working.Go(func() { c.receiver.run(c.stopWorkers) })
	c.working.Go(c.sendProbes)
	c.working.Go(c.watchLinks)
	c.joins.Go(c.keepJoining)
	c.log.Info("cluster started", zap.String("name", c.self.Node), zap.String("label", c.opts.Label),
		zap.String("address", c.address))
	return nil
}

// attach hands the services to the components. It needs no lock although the broadcaster is running: the services are
// used only to deal with members, and there are none yet.
func (c *Cluster) attach(s Services) {
	Handle(s.Mux, removeMethod, func(_ context.Context, name string) (bool, error) {
		missed, err := c.members.removeFailed(name)
		if err == nil && s.Removed != nil {
			s.Removed(name)
		}
		return missed, err
	})
	s.Mux.serving = true
	c.calls.mux = s.Mux
	c.gate = s.Gate
	c.recent = s.Recent
	c.receiver.handler = s.Handler
	c.peerStreams.handlers = s.Channels
	c.peerStreams.peerKey = s.PeerKey
	c.peerStreams.lost = s.MessagesLost
	s.Meta.Started = uint64(c.now().UnixMilli())
	c.meta.Store(&s.Meta)
	c.attached.Store(true)
}

// newCluster creates the components and wires them together.
func newCluster(opts Options, keyring *memberlist.Keyring) *Cluster {
	self := proto.Sender{Node: opts.Name, Incarnation: opts.Incarnation}
	health, stats := newPeerHealth(self, opts.Now()), newCounters()
	parts := &shared{
		self:    self,
		now:     opts.Now,
		log:     opts.Logger,
		health:  health,
		senders: newSenders(),
		members: newMembers(self, health, opts.Now),
		stats:   stats,
	}
	c := &Cluster{
		shared:      parts,
		opts:        opts,
		relay:       newRelay(parts),
		guard:       newGuard(opts.Label, keyring),
		memberLog:   newLogWriter(opts.Logger, opts.Now, stats),
		seedsTried:  make(chan struct{}),
		update:      make(chan struct{}, 1),
		stopWorkers: make(chan struct{}),
	}
	c.joining, c.stopJoining = context.WithCancel(context.Background())
	silent := func(peer proto.Sender) {
		c.peerStreams.silence(peer)
		c.receiver.enqueue(arrival{silent: &peer})
	}
	c.broadcaster = &broadcaster{
		shared: parts, relay: c.relay, silent: silent, wake: make(chan struct{}, 1), sent: make(chan struct{}, 1),
		heartbeats: map[proto.Sender]bool{}, acks: map[proto.Sender]bool{},
	}
	c.calls = newCalls(parts)
	c.receiver = &receiver{
		shared:      parts,
		broadcaster: c.broadcaster,
		calls:       c.calls,
		relay:       c.relay,
		inbox:       make(chan arrival, maxInbox),
	}
	c.conns = &connections{
		guard: c.guard, dial: opts.dial, stats: stats, ended: silent, peers: map[proto.Sender]*connection{},
	}
	c.conns.ctx, c.conns.cancel = context.WithCancel(context.Background())
	c.peerStreams = c.newPeerStreams()
	return c
}

// configure creates memberlist's configuration and opens the transport.
func (c *Cluster) configure(opts Options) *memberlist.Config {
	conf, callbacks := memberlist.DefaultLANConfig(), delegate{c}
	conf.Name = memberName(c.self)
	conf.Label = opts.Label
	conf.Keyring = c.guard.ring
	conf.EnableCompression = false
	conf.TCPTimeout = streamTimeout
	conf.PushPullInterval = opts.syncInterval
	conf.ProbeInterval = opts.probeInterval
	conf.ProbeTimeout = opts.probeInterval / 2
	conf.Delegate, conf.Events, conf.Alive = callbacks, callbacks, callbacks
	conf.DelegateProtocolVersion = delegateProtocolMin // all members must support it
	conf.DelegateProtocolMin, conf.DelegateProtocolMax = delegateProtocolMin, delegateProtocolMax
	conf.Logger = log.New(c.memberLog, "", 0)
	c.transport = c.newTransport(conf.Logger)
	conf.Transport = c.transport
	return conf
}

// Publish sends items to all live peers without blocking. Call it only after the store has committed the write. A peer
// that misses a batch detects the sequence gap, and raises its staleness barrier.
func (c *Cluster) Publish(items ...proto.Notification) { c.broadcaster.publish(items, nil) }

// UnknownNodes is the placeholder name that Confirm returns if this node has no current list of its peers.
const UnknownNodes = "(unknown)"

// Confirm publishes items, if any, and waits until every live peer has applied all that this node has published or
// has raised its staleness barrier. It waits for at most one second or until ctx is done, and returns the names of the
// nodes that did not acknowledge.
//
// Such a node may be alive and serving stale entries, but only for three seconds after its last contact with this node.
// After that it validates every read against the store.
func (c *Cluster) Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string) {
	unconfirmed, _ = c.confirm(ctx, items)
	return unconfirmed
}

// confirm implements Confirm. It also returns the number of the batch that the peers have to acknowledge, or unsent.
func (c *Cluster) confirm(ctx context.Context, items []proto.Notification) (unconfirmed []string, batch uint64) {
	if c.health.alone() {
		c.Publish(items...)
		if c.health.alone() { // a peer that joins later starts by raising its barrier
			return c.health.orUnknown([]string{}, c.now()), c.seq.Load()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	if !c.health.hasChecked() {
		c.Publish(items...)
		select {
		case <-c.health.checked:
		case <-ctx.Done():
			return []string{UnknownNodes}, unsent
		}
	}
	w := newWaiter()
	c.broadcaster.publish(items, w)
	select {
	case <-w.done:
	case <-ctx.Done():
	case <-c.stopWorkers:
	}
	unconfirmed = c.health.removeWaiter(w)
	return c.health.orUnknown(unconfirmed, c.now()), w.seq
}

// InSync reports whether cached records may be served without checking the store. It is true while this node has
// received every notification published more than three seconds ago, and knows the set of nodes; see
// [Cluster.StoreDown]. A call takes a few nanoseconds.
func (c *Cluster) InSync(now time.Time) bool { return c.health.inSync(now) }

// SetRegisteredNodes reports a successful read of the node records in the store. at is when the read began, and alive
// lists the nodes whose records have not expired.
//
// A failed member may still be writing, so it counts as dead only once its record has expired. [Cluster.InSync] is
// false unless such a read began less than [MaxLag] ago, or the store is down for all nodes.
func (c *Cluster) SetRegisteredNodes(at time.Time, alive []proto.Sender) {
	c.peerStreams.setRegistered(alive)
	c.receiver.enqueue(arrival{records: &records{at: at, ended: c.now(), alive: alive}})
}

// ReportMissedNode raises the staleness barrier as for a failed member. Call it when a read of the node records shows
// that a node may have written unnoticed: for example, it has registered and left since the previous read, or has
// restarted after a crash. Call it before passing that read to [Cluster.SetRegisteredNodes].
func (c *Cluster) ReportMissedNode() { c.receiver.enqueue(arrival{missed: true}) }

// SetJoinAddresses sets the IP:port addresses to join besides the seeds, replacing those of the previous call. Pass the
// addresses of the nodes that are registered in the store but not in contact. This lets nodes that share a store
// discover each other without seeds.
func (c *Cluster) SetJoinAddresses(addresses []string) {
	addrs := make([]netip.AddrPort, 0, len(addresses))
	for _, a := range addresses {
		if addr, err := netip.ParseAddrPort(a); err == nil && addr.Port() != 0 {
			addrs = append(addrs, addr)
		}
	}
	c.members.record(addrs)
}

// SeedsTried returns a channel that is closed once every seed has been tried, successfully or not.
func (c *Cluster) SeedsTried() <-chan struct{} { return c.seedsTried }

// Refused returns ErrOtherKey if the first join round found no member and a seed had different keys, and nil otherwise.
// Call it only after the SeedsTried channel is closed.
func (c *Cluster) Refused() error { return c.refused }

// Incarnation returns the incarnation number of the named live member, or false if there is none.
func (c *Cluster) Incarnation(name string) (incarnation uint64, ok bool) {
	if p := c.members.named(name); p != nil {
		return p.sender.Incarnation, true
	}
	return 0, false
}

// IncarnationExited reports whether an incarnation is known to have exited: it either left gracefully or was superseded
// by a later incarnation of the same node.
func (c *Cluster) IncarnationExited(incarnation proto.Sender) bool {
	switch {
	case incarnation == c.self:
		return false
	case c.senders.left(incarnation):
		return true
	case c.members.find(incarnation) != nil:
		return c.health.ended(incarnation)
	case incarnation.Node == c.self.Node:
		return true
	default: // departed is false for an unknown incarnation, which may be newer than the live member
		return c.members.named(incarnation.Node) != nil && c.senders.departed(incarnation)
	}
}

// IncarnationLeft reports whether an incarnation has announced its graceful shutdown.
func (c *Cluster) IncarnationLeft(incarnation proto.Sender) bool { return c.senders.left(incarnation) }

// InContact returns this node and the incarnations from which it receives heartbeats, in a new map. Unlike Members, it
// omits those that are only known from gossip, which may have crashed before this node started.
func (c *Cluster) InContact() map[proto.Sender]proto.NodeMeta {
	responding := c.health.peersWhere(func(_ proto.Sender, l *link) bool {
		return l.lastSent != 0 && l.silent.IsZero() && l.replaced.IsZero()
	})
	all := map[proto.Sender]proto.NodeMeta{c.self: *c.meta.Load()}
	for _, sender := range responding {
		if p := c.members.find(sender); p != nil {
			all[sender] = p.meta
		}
	}
	return all
}

// Serving reports whether the named node is this one, or a peer that serves requests; see [Member.Serves].
func (c *Cluster) Serving(name string) bool {
	if p := c.members.named(name); p != nil {
		return p.meta.State == proto.Ready && !c.gate.Unregistered(p.sender)
	}
	return name == c.self.Node
}

// NameTaken reports whether another live node has this node's name and started earlier.
func (c *Cluster) NameTaken() bool {
	namesakes := c.health.peersWhere(func(peer proto.Sender, l *link) bool {
		return peer.Node == c.self.Node && l.replaced.IsZero()
	})
	return slices.ContainsFunc(namesakes, c.members.startedLater)
}

// Address returns the IP:port that this node advertises to other members.
func (c *Cluster) Address() string { return c.address }

// Members returns all members sorted by name, including this node, members that failed in the last 24 hours, and those
// of [Cluster.SetAbsent]. A failed application node is listed for only a few seconds.
func (c *Cluster) Members() []Member {
	members := c.members.list()
	for i, m := range members {
		members[i].Unregistered = c.gate.Unregistered(proto.Sender{Node: m.Name, Incarnation: m.Incarnation})
	}
	return members
}

// SetState announces this node's new state. It does not wait for delivery.
func (c *Cluster) SetState(state proto.NodeState) {
	c.announce(func(meta *proto.NodeMeta) { meta.State = state })
}

// SetStore announces which store this node uses; see [proto.NodeMeta]. Like SetState, it does not wait. Streams
// connect only nodes with the same id.
func (c *Cluster) SetStore(id, url string) {
	c.announce(func(meta *proto.NodeMeta) { meta.StoreID, meta.Store = id, url })
}

// SetEndpoint announces a new [proto.NodeMeta.Endpoint]. Like SetState, it does not wait.
func (c *Cluster) SetEndpoint(address string) {
	c.announce(func(meta *proto.NodeMeta) { meta.Endpoint = address })
}

// SetSettings announces a new [proto.NodeMeta.Settings]. Like SetState, it does not wait.
func (c *Cluster) SetSettings(digest string) {
	c.announce(func(meta *proto.NodeMeta) { meta.Settings = digest })
}

// announce updates the metadata that this node gossips.
func (c *Cluster) announce(change func(*proto.NodeMeta)) {
	c.update <- struct{}{}
	defer func() { <-c.update }()
	meta := *c.meta.Load()
	change(&meta)
	before := c.meta.Swap(&meta)
	if meta.StoreID != before.StoreID {
		c.peerStreams.restart() // streams connect only the nodes of one store
	}
	if meta != *before {
		// UpdateNode queues the announcement immediately; an error only means that it has not been sent yet. If it is
		// lost, the next push/pull sync repeats it.
		_ = c.memberlist.UpdateNode(time.Nanosecond)
	}
}
