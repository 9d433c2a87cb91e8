package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"klatch/proto"
)

// Cluster is one node's membership and bus. It is safe for concurrent use.
type Cluster struct {
	*shared
	memberlist    *memberlist.Memberlist
	address       string // see Address; copied at the start, because memberlist changes its own value without a lock
	delegate      *delegate
	broadcaster   *broadcaster
	receiver      *receiver
	livenessConns *livenessConns
	transport     *netTransport // nil if Options.Transport replaces it
	socket        *Socket       // closed with the cluster; nil if the caller closes it
	calls         *calls
	keyring       *memberlist.Keyring
	memberLog     *logWriter

	joiner      *joiner
	searched    chan struct{}      // closed when each seed has been tried once
	stopSearch  context.CancelFunc // stops the search for seeds and vanished members
	searching   sync.WaitGroup
	stopWorkers chan struct{} // closed to stop sender and receiver
	working     sync.WaitGroup

	rekey  sync.Mutex // held while the keys change
	update sync.Mutex // held while this node announces its state, because memberlist does not allow two announcements at once
	leave  sync.Mutex // held while leaving or closing

	mu     sync.Mutex // guards closed; no join may begin after closed is set
	closed bool
	joins  sync.WaitGroup
}

// shared has the parts that sender, receiver, calls and delegate all use.
type shared struct {
	self    proto.Sender
	now     func() time.Time
	log     *zap.Logger
	ring    *ring
	health  *peerHealth
	senders *senders
	members *members
	streams *streamSender
	stats   *counters
}

const (
	// streamTimeout limits each step of an exchange over TCP. Without this limit, an address that does not answer would
	// block the node.
	streamTimeout = 2 * time.Second
	// confirmWithin is the longest time that Confirm waits.
	confirmWithin = time.Second
)

// Start starts the node as a cluster of one. The node then joins the seeds in the background; Start does not wait for this.
// ctx limits only the start. Call Leave or Close to stop the node.
func Start(ctx context.Context, opts Options) (*Cluster, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	opts, err := opts.complete()
	if err != nil {
		return nil, err
	}
	self := proto.Sender{Node: opts.Name, Incarnation: opts.Incarnation}
	c := newCluster(opts, self)
	Handle(opts.Mux, forgetMethod, c.serveForget)

	conf, err := c.configure(opts)
	if err != nil {
		return nil, err
	}
	if c.memberlist, err = memberlist.Create(conf); err != nil {
		return nil, errors.Join(fmt.Errorf("start membership: %w", err), conf.Transport.Shutdown(), c.closeSocket())
	}
	c.address = c.memberlist.LocalNode().Address()
	c.broadcaster.seal, c.broadcaster.transmit = packetSealer(opts.Label, c.keyring), conf.Transport.WriteTo
	c.streams.transmit, c.streams.datagram = c.memberlist.SendReliable, c.memberlist.SendBestEffort
	c.working.Go(func() { c.broadcaster.run(c.stopWorkers) })
	c.working.Go(func() { c.receiver.run(c.stopWorkers) })
	c.search(context.WithoutCancel(ctx), opts)
	c.log.Info("cluster started", zap.String("name", opts.Name), zap.String("label", opts.Label),
		zap.String("address", c.address))
	return c, nil
}

// newCluster creates the parts and connects them.
func newCluster(opts Options, self proto.Sender) *Cluster {
	health, stats := newPeerHealth(self, opts.Records, opts.Now()), newCounters()
	parts := &shared{
		self:    self,
		now:     opts.Now,
		log:     opts.Logger,
		ring:    newRing(self),
		health:  health,
		senders: newSenders(self),
		members: newMembers(self, health, opts.Now),
		streams: newStreamSender(stats),
		stats:   stats,
	}
	c := &Cluster{
		shared: parts,
		broadcaster: &broadcaster{
			shared: parts, wake: make(chan struct{}, 1), heartbeats: map[proto.Sender]proto.ReplyPath{},
			acks: map[proto.Sender]bool{},
		},
		calls:       newCalls(parts, opts.Mux),
		memberLog:   newLogWriter(opts.Logger, opts.Now, stats),
		searched:    make(chan struct{}),
		stopWorkers: make(chan struct{}),
	}
	c.receiver = &receiver{
		shared:      parts,
		handler:     opts.Handler,
		broadcaster: c.broadcaster,
		calls:       c.calls,
		inbox:       make(chan arrival, maxInbox),
		clashes:     map[proto.Sender]clash{},
	}
	silent := func(peer proto.Sender) { c.receiver.enqueue(arrival{silent: &peer}) }
	c.broadcaster.silent = silent
	c.livenessConns = &livenessConns{
		stop: map[proto.Sender]context.CancelFunc{}, reached: map[proto.Sender]bool{}, ended: silent,
	}
	meta := opts.Meta
	meta.Started = uint64(opts.Now().UnixMilli())
	c.delegate = &delegate{
		shared: parts, broadcaster: c.broadcaster, receiver: c.receiver, livenessConns: c.livenessConns,
		recent: opts.Recent, meta: meta,
	}
	return c
}

// configure creates memberlist's configuration and opens the transport.
func (c *Cluster) configure(opts Options) (*memberlist.Config, error) {
	var err error
	if c.keyring, err = newKeyring(opts.Keys); err != nil {
		return nil, err
	}
	conf := memberlist.DefaultLANConfig()
	conf.Name = memberName(c.self)
	conf.Label = opts.Label
	conf.Keyring = c.keyring
	conf.EnableCompression = false
	conf.TCPTimeout = streamTimeout
	conf.PushPullInterval = opts.syncInterval
	conf.ProbeInterval = opts.probeInterval
	conf.ProbeTimeout = opts.probeInterval / 2
	conf.Delegate, conf.Events, conf.Alive = c.delegate, c.delegate, c.delegate
	conf.DelegateProtocolVersion = delegateProtocolMin // members must all speak it
	conf.DelegateProtocolMin, conf.DelegateProtocolMax = delegateProtocolMin, livenessProtocol-1
	conf.Logger = c.memberLog.logger()

	if opts.Transport == nil {
		return conf, c.useSocket(opts, conf)
	}
	conf.Transport = boundedTransport{opts.Transport}
	if opts.Advertise != "" {
		addr, err := advertised(netip.AddrPort{}, opts.Advertise, nil)
		if err != nil {
			return nil, err
		}
		conf.AdvertiseAddr, conf.AdvertisePort = addr.Addr().String(), int(addr.Port())
	}
	return conf, nil
}

// useSocket makes memberlist use the real network.
func (c *Cluster) useSocket(opts Options, conf *memberlist.Config) (err error) {
	socket := opts.Socket
	if socket == nil {
		if socket, err = Listen(opts); err != nil {
			return err
		}
		socket.TLS().Close()
		c.socket = socket
	}
	c.transport = newTransport(socket, c.self.Incarnation, func() *guard { return newGuard(opts.Label, c.keyring) }, c.receiver.enqueueMessage, conf.Logger)
	c.livenessConns.open = c.transport.dialLiveness
	conf.DelegateProtocolMax = delegateProtocolMax
	conf.Transport = boundedTransport{c.transport}
	conf.BindPort = int(socket.port())
	conf.AdvertiseAddr, conf.AdvertisePort = socket.address.Addr().String(), int(socket.address.Port())
	return nil
}

// search starts the goroutine that looks for seeds and vanished members until Leave or Close.
func (c *Cluster) search(ctx context.Context, opts Options) {
	ctx, c.stopSearch = context.WithCancel(ctx)
	c.joiner = &joiner{
		seeds:    opts.Seeds,
		interval: opts.rejoinInterval,
		resolver: opts.resolver,
		members:  c.members,
		log:      opts.Logger,
		isSelf:   c.isSelf,
		join:     c.join,
		outcomes: map[string]string{},
		searched: c.searched,
	}
	c.searching.Go(func() { c.joiner.run(ctx) })
}

// Publish sends the items to all live peers. It never blocks. Call it after the store has committed the change. If a message
// is lost, the peer notices the gap in the numbers. The peer then requests the items again, or raises its fence.
func (c *Cluster) Publish(items ...proto.Notification) { c.broadcaster.publish(items, nil) }

// UnknownNodes is the name that Confirm returns if this node could not find out yet which other nodes there are.
const UnknownNodes = "(unknown)"

// Confirm publishes the items and waits until every live peer has applied them or has raised its fence. It waits at most one
// second, or until ctx ends. It returns the names of the nodes that have not confirmed.
//
// A node that has not confirmed may still be alive and use old copies. This lasts at most three seconds after the last
// message that the node received from this one. Then the node checks every read against the store.
func (c *Cluster) Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string) {
	if c.health.alone() {
		c.Publish(items...)
		if c.health.alone() { // a peer that joins from now on begins with a fence
			return []string{}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	if !c.health.hasChecked() {
		c.Publish(items...)
		select {
		case <-c.health.checked:
		case <-ctx.Done():
			return []string{UnknownNodes}
		}
	}
	w := newWaiter()
	c.broadcaster.publish(items, w)
	select {
	case <-w.done:
	case <-ctx.Done():
	case <-c.stopWorkers:
	}
	return c.health.removeWaiter(w)
}

// InSync reports whether copies in memory may be used without checking the store. If InSync returns false, check every
// read against the store. InSync returns true while this node has all news that the other nodes published more than three
// seconds ago. With [Options.Records], it must also know who the other nodes are: see [Cluster.StoreDown]. The call takes
// a few nanoseconds.
func (c *Cluster) InSync(now time.Time) bool { return c.health.inSync(now) }

// Present tells the cluster which nodes have a record in the store that has not expired. The parameter at is the time when
// the caller began to read the records. If [Options.Records] is set, InSync is false until the first call of Present.
func (c *Cluster) Present(at time.Time, alive []proto.Sender) {
	c.receiver.enqueue(arrival{records: &records{at: at, alive: alive}})
}

// Missed raises the staleness barrier, because a node has registered and left between two reads of the node records.
// Call it before Present.
func (c *Cluster) Missed() { c.receiver.enqueue(arrival{missed: true}) }

// Seek makes this node look for the members at these addresses, each IP:port, until the next call of Seek. They are the addresses of
// nodes that have a live record in the store, but that this node does not hear. So nodes that share a store find each other without
// seeds.
func (c *Cluster) Seek(addresses []string) {
	addrs := make([]netip.AddrPort, 0, len(addresses))
	for _, a := range addresses {
		if addr, err := netip.ParseAddrPort(a); err == nil && addr.Port() != 0 {
			addrs = append(addrs, addr)
		}
	}
	c.members.record(addrs)
}

// Searched returns a channel that is closed after the node has tried to join each seed once. The attempts may have failed.
func (c *Cluster) Searched() <-chan struct{} { return c.searched }

// Refused shows whether the first search for seeds failed because of a wrong key. It returns ErrOtherKey if this node
// found no member and a seed has other keys. Otherwise it returns nil. Call Refused after the channel of Searched is
// closed.
func (c *Cluster) Refused() error { return c.joiner.refused }

// Incarnation returns the boot number of a live member. It reports false if no live member has this name.
func (c *Cluster) Incarnation(name string) (incarnation uint64, ok bool) {
	if p := c.members.named(name); p != nil {
		return p.sender.Incarnation, true
	}
	return 0, false
}

// Gone reports whether a boot of a node has certainly ended. There are two such cases: the boot has left on purpose, or a
// later boot of the same node has replaced it.
func (c *Cluster) Gone(incarnation proto.Sender) bool {
	switch {
	case incarnation == c.self:
		return false
	case c.senders.left(incarnation):
		return true
	case c.members.find(incarnation) != nil:
		return c.health.ended(incarnation)
	case incarnation.Node == c.self.Node:
		return true
	default: // departed is false for an unknown boot, because an unknown boot may be newer than the live member
		return c.members.named(incarnation.Node) != nil && c.senders.departed(incarnation)
	}
}

// Serving reports whether a node is ready, according to the last state that this node received from it.
func (c *Cluster) Serving(name string) bool {
	if p := c.members.named(name); p != nil {
		return p.meta.State == proto.Ready
	}
	return name == c.self.Node
}

// NameTaken reports whether another live node has this node's name and started earlier.
func (c *Cluster) NameTaken() bool {
	return slices.ContainsFunc(c.health.namesakes(), c.members.startedLater)
}

// Address returns the address of this node's bus as IP:port. Other members use this address to reach the node.
func (c *Cluster) Address() string { return c.address }

// Members returns all members, sorted by name. It includes this node, and members that vanished in the last 24 hours.
// An application node is listed only for seconds after it has failed.
func (c *Cluster) Members() []Member { return c.members.list() }

// SetState announces a new state of this node to the members. It does not wait until the members have received the
// state.
func (c *Cluster) SetState(state proto.NodeState) {
	c.announce(func(meta *proto.NodeMeta) { meta.State = state })
}

// SetStore announces which store this node has: see [proto.NodeMeta]. Like SetState, it does not wait.
func (c *Cluster) SetStore(id, url string) {
	c.announce(func(meta *proto.NodeMeta) { meta.StoreID, meta.Store = id, url })
}

// announce changes the metadata that this node sends to the members.
func (c *Cluster) announce(change func(*proto.NodeMeta)) {
	c.update.Lock()
	defer c.update.Unlock()
	if c.delegate.change(change) {
		// UpdateNode queues the announcement at once. An error only means that the announcement has not been sent yet. If
		// the announcement is lost, the next full exchange of states repeats it.
		_ = c.memberlist.UpdateNode(time.Nanosecond)
	}
}

// Join joins the members at the addresses, each host:port. It returns how many members it has joined, and an error if it has
// joined none. If ctx ends, Join finishes the current exchange and then stops. Each exchange has a time limit.
func (c *Cluster) Join(ctx context.Context, addrs ...string) (int, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return 0, ErrClosed
	}
	c.joins.Add(1)
	c.mu.Unlock()
	defer c.joins.Done()

	joined := 0
	var failed error
	for _, a := range addrs {
		n, err := c.joiner.joinSeed(ctx, a)
		joined += n
		failed = errors.Join(failed, err)
	}
	if joined > 0 {
		return joined, nil
	}
	return 0, failed
}

func (c *Cluster) isSelf(ctx context.Context, addr netip.AddrPort) bool {
	if c.transport == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	conn, err := c.transport.dialLiveness(ctx, addr, c.self.Incarnation)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

func (c *Cluster) join(addr netip.AddrPort) error {
	if _, err := c.memberlist.Join([]string{addr.String()}); err != nil {
		return joinError(addr, err)
	}
	return nil
}
