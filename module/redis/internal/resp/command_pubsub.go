package resp

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace/pubsub"
)

var pubsubCommands = []command{
	{"subscribe", -2, subscribe, control},
	{"psubscribe", -2, subscribe, control},
	{"ssubscribe", -2, subscribe, control},
	{"unsubscribe", -1, unsubscribe, control},
	{"punsubscribe", -1, unsubscribe, control},
	{"sunsubscribe", -1, unsubscribe, control},
	{"publish", 3, publish, reads},
	{"spublish", 3, publish, reads},
	{"pubsub", -2, pubsubCommand, standalone | container},
}

// subscriptionKinds has the commands that change subscriptions.
var subscriptionKinds = map[string]pubsub.Kind{
	"subscribe": pubsub.Channel, "psubscribe": pubsub.Pattern, "ssubscribe": pubsub.Shard,
	"unsubscribe": pubsub.Channel, "punsubscribe": pubsub.Pattern, "sunsubscribe": pubsub.Shard,
}

const (
	// subscriptionBytes is the memory of a subscription besides its name.
	subscriptionBytes = 400
	// maxSubscribed limits the memory of one client's subscriptions, in bytes.
	maxSubscribed = 64 << 20

	errLargeMessage errorReply = "ERR the message is too large, a channel and its message are limited to 2 MiB"
)

// subscriptions are those of one connection.
type subscriptions struct {
	space string
	names [pubsub.Kinds]map[string]bool
	bytes int
	held  budget.Reservation
}

// count returns the number that Redis reports after a change to a subscription of the given kind.
func (s *subscriptions) count(kind pubsub.Kind) int {
	if kind == pubsub.Shard {
		return len(s.names[pubsub.Shard])
	}
	return len(s.names[pubsub.Channel]) + len(s.names[pubsub.Pattern])
}

// subscriberMode reports whether the connection is restricted to the commands of a RESP2 subscriber.
func (c *connection) subscriberMode() bool { return c.subscribed.bytes > 0 && !c.out.resp3 }

// admitSubscriber returns the reason why pub/sub rules out a request, or nil.
func (c *connection) admitSubscriber(r request) error {
	if c.multi == nil && !c.subscriberMode() {
		return nil
	}
	_, subscribes := subscriptionKinds[r.name]
	switch name := r.name; {
	case c.multi != nil && subscribes: // a transaction may run more than once
		return errorReply("ERR Command not allowed inside a transaction")
	case c.multi != nil, subscribes, name == "ping", name == "quit", name == "reset":
		return nil
	default:
		if r.has(container) && len(r.args) > 0 {
			name += "|" + r.subcommand()
		}
		return errorf("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "+
			"are allowed in this context", name)
	}
}

// subscribe implements SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
func subscribe(c *call) {
	s, kind := &c.subscribed, subscriptionKinds[c.name]
	s.space = c.values.Space()
	added := 0
	for _, name := range c.args {
		added += subscriptionBytes + len(name)
	}
	if s.bytes+added > maxSubscribed {
		c.failf("ERR too many subscriptions on this connection")
		return
	}
	if !s.held.Grow(s.bytes+added) || c.out.reserve(added) != nil {
		c.fail(budget.ErrExhausted)
		return
	}
	if s.names[kind] == nil {
		s.names[kind] = map[string]bool{}
	}
	c.server.Hub.AwaitPeers(c.ctx)
	for _, arg := range c.args {
		name := string(arg)
		if !s.names[kind][name] {
			s.names[kind][name] = true
			s.bytes += subscriptionBytes + len(name)
			c.server.Hub.Subscribe(s.space, kind, name, c.connection)
		}
		c.out.push(3)
		c.out.values(c.name, name, s.count(kind))
	}
	c.showSubscriptions()
}

// unsubscribe implements UNSUBSCRIBE, PUNSUBSCRIBE and SUNSUBSCRIBE.
func unsubscribe(c *call) {
	s, kind := &c.subscribed, subscriptionKinds[c.name]
	var names []string
	for _, arg := range c.args {
		names = append(names, string(arg))
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(s.names[kind]))
	}
	counts := make([]int, len(names))
	for i, name := range names {
		c.endSubscription(kind, name)
		counts[i] = s.count(kind)
	}
	c.showSubscriptions()
	c.writePushes() // a message after the confirmation would be taken for a reply
	for i, name := range names {
		c.out.push(3)
		c.out.values(c.name, name, counts[i])
	}
	if len(names) == 0 {
		c.out.push(3)
		c.out.text(c.name)
		c.out.null()
		c.out.count(s.count(kind))
	}
	c.closing = c.closing || c.out.err != nil
	c.out.err = nil // an error reply cannot replace what has been sent
}

func (c *connection) endSubscription(kind pubsub.Kind, name string) {
	s := &c.subscribed
	if !s.names[kind][name] {
		return
	}
	c.server.Hub.Unsubscribe(s.space, kind, name, c)
	delete(s.names[kind], name)
	s.bytes -= subscriptionBytes + len(name)
	if s.bytes == 0 {
		s.held.Release()
		clear(s.names[:])
	}
}

// endPushes ends the connection's subscriptions and tracking, and drops the pushes that it has not sent.
func (c *connection) endPushes() {
	c.tracking.stop()
	for kind, names := range c.subscribed.names {
		for name := range names {
			c.endSubscription(pubsub.Kind(kind), name)
		}
	}
	c.subscribed.held.Release()
	c.mailbox.discard(false)
}

func (c *connection) showSubscriptions() {
	c.change(func(i *clientInfo) {
		for kind, names := range c.subscribed.names {
			i.subscriptions[kind] = len(names)
		}
	})
}

// Deliver implements pubsub.Subscriber.
func (c *connection) Deliver(m pubsub.Message) {
	c.pushShared(len(m.Channel), m.Payload, func() { c.writeMessage(m) })
}

// Missed implements pubsub.Subscriber. A closed connection is the only sign of a gap that clients understand.
func (c *connection) Missed(name string) {
	if !isSentinelSubscription(name) { // their messages come from this node
		c.disconnect()
	}
}

// disconnect closes the connection after its current commands and queued pushes. Any goroutine may call it.
func (c *connection) disconnect() { c.push(func() { c.closing = true }) }

func (c *connection) writeMessage(m pubsub.Message) {
	switch m.Kind {
	case pubsub.Pattern:
		c.out.push(4)
		c.out.text("pmessage")
		c.out.text(m.Pattern)
	case pubsub.Shard:
		c.out.push(3)
		c.out.text("smessage")
	default:
		c.out.push(3)
		c.out.text("message")
	}
	c.out.text(m.Channel)
	c.out.reservedBulk(m.Payload)
	if c.out.full() && c.out.err == nil {
		c.flush() // while the mailbox still accounts for the payload
	}
}

// publish implements PUBLISH and SPUBLISH. As in Redis Cluster, the reply counts only this node's subscribers.
func publish(c *call) {
	if len(c.args[0])+len(c.args[1]) > pubsub.MaxBytes {
		c.fail(errLargeMessage)
	}
	if sentinelChannels[string(c.args[0])] {
		c.failf("ERR the channel %s is reserved for Sentinel events", c.args[0])
	}
	if c.stopped() {
		return
	}
	hub, space := c.server.Hub, c.values.Space()
	m := pubsub.Message{Channel: string(c.args[0]), Payload: bytes.Clone(c.args[1])}
	if c.name == "spublish" {
		m.Kind = pubsub.Shard
	}
	if c.unit == nil {
		c.out.count(hub.Publish(space, m))
		return
	}
	c.unit.AfterCommit(len(m.Channel)+len(m.Payload), func() { hub.Publish(space, m) })
	c.fail(c.holdUnit())
	c.out.count(hub.Receivers(space, m))
}

// publishes reports whether c is PUBLISH or SPUBLISH.
func (c *command) publishes() bool { return c.name == "publish" || c.name == "spublish" }

// pubsubCommand implements PUBSUB, for the whole cluster.
func pubsubCommand(c *call) {
	what, sharded := strings.CutPrefix(c.subcommand(), "shard")
	args, kind := c.args[1:], pubsub.Channel
	if sharded {
		kind = pubsub.Shard
	}
	var counts map[string]int
	var err error
	switch hub, space := c.server.Hub, c.values.Space(); {
	case what == "numsub":
		counts, err = hub.Count(c.ctx, space, kind, args)
		c.out.array(2 * len(args))
		for _, name := range args {
			c.out.values(string(name), counts[string(name)])
		}
	case what == "numpat":
		counts, err = hub.List(c.ctx, space, pubsub.Pattern, []byte("*"))
		c.out.count(len(counts))
	case len(args) > 1:
		c.failf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try PUBSUB HELP.", c.args[0])
	default:
		pattern := []byte("*")
		if len(args) > 0 {
			pattern = args[0]
		}
		counts, err = hub.List(c.ctx, space, kind, pattern)
		c.out.texts(slices.Sorted(maps.Keys(counts)))
	}
	if err != nil {
		c.failf("ERR %v", err)
	}
}
