// Package pubsub delivers the messages of Redis clients to the subscribers on all nodes.
//
// Every message goes to every node with a Redis listener, so a subscription is local state and takes effect at once.
// Delivery is at most once, and ordered per publisher. A subscriber that may have missed a message is told so.
// See docs/contributing/architecture.md#pubsub.
package pubsub

import (
	"bytes"
	"context"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/module/redis/internal/keyspace"
	"klatch/proto"
)

// MaxBytes limits the combined size of a message's channel and payload.
const MaxBytes = cluster.MaxMessageBytes - 1<<10

// matchTimeout bounds the pattern matching for one message or query. Only patterns crafted to be slow reach it.
const matchTimeout = time.Second

// Kind is a namespace of subscriptions.
type Kind uint8

// The kinds correspond to SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
const (
	Channel Kind = iota
	Pattern
	Shard
	Kinds // the number of kinds
)

// Message is a published message. Subscribers share Payload, and must not modify it.
type Message struct {
	Kind    Kind
	Pattern string // that matched, if Kind is Pattern
	Channel string
	Payload []byte
}

// A Subscriber receives messages. Its methods must not block, or call the Hub.
type Subscriber interface {
	Deliver(Message)
	// Missed reports that a message for a channel or pattern may be lost. It precedes the publisher's later messages.
	Missed(name string)
}

// Peers reaches the hubs of the other nodes. [cluster.Cluster] implements it.
type Peers interface {
	Broadcast(payload []byte) (peers int)
	SendTo(peer proto.Sender, payload []byte)
	AwaitStreams(context.Context)
}

// Hub holds a node's subscriptions. The zero value is a hub without peers. It is safe for concurrent use.
type Hub struct {
	// Peers must be set before the first use, if at all.
	Peers Peers

	mu        sync.RWMutex // guards the fields below
	tenants   map[string]*tenant
	queries   map[string]*query // in flight, by ID
	lastQuery uint64
}

// tenant holds the subscriptions in one storage space. It has its own lock, because matching patterns can be slow.
type tenant struct {
	messages, queries backlog // from peers

	mu           sync.RWMutex // guards the fields below
	subscribers  [Kinds]map[string]map[Subscriber]bool
	patternBytes int // the combined length of the patterns
}

// tenant returns the subscriptions in a space, or nil if there have never been any.
func (h *Hub) tenant(space string) *tenant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.tenants[space]
}

// Subscribe adds a subscription. To receive all that is published afterwards, call [Hub.AwaitPeers] first.
func (h *Hub) Subscribe(space string, kind Kind, name string, s Subscriber) {
	h.mu.Lock()
	if h.tenants == nil {
		h.tenants = map[string]*tenant{}
	}
	t := h.tenants[space]
	if t == nil {
		t = new(tenant)
		h.tenants[space] = t
	}
	h.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.subscribers[kind] == nil {
		t.subscribers[kind] = map[string]map[Subscriber]bool{}
	}
	if t.subscribers[kind][name] == nil {
		t.subscribers[kind][name] = map[Subscriber]bool{}
		if kind == Pattern {
			t.patternBytes += len(name)
		}
	}
	t.subscribers[kind][name][s] = true
}

// AwaitPeers waits for up to two seconds for the streams of nodes that have just joined.
func (h *Hub) AwaitPeers(ctx context.Context) {
	if h.Peers != nil {
		h.Peers.AwaitStreams(ctx)
	}
}

// Unsubscribe removes a subscription that exists. Once it returns, that delivers no more.
func (h *Hub) Unsubscribe(space string, kind Kind, name string, s Subscriber) {
	t := h.tenant(space)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.subscribers[kind][name], s)
	if len(t.subscribers[kind][name]) == 0 {
		delete(t.subscribers[kind], name)
		if kind == Pattern {
			t.patternBytes -= len(name)
		}
	}
	if len(t.subscribers[kind]) == 0 {
		t.subscribers[kind] = nil // a map never shrinks
	}
}

// Publish sends a message of kind Channel or Shard, and returns the number of deliveries on this node. It retains
// m.Payload. It may wait for a slow peer; see [cluster.Cluster.Broadcast]. A message beyond MaxBytes is lost.
func (h *Hub) Publish(space string, m Message) int {
	if len(m.Channel)+len(m.Payload) > MaxBytes {
		h.PublishGap(space)
		return 0
	}
	if h.Peers != nil {
		h.Peers.Broadcast(encode(opMessage, m.Kind, []byte(space), []byte(m.Channel), m.Payload))
	}
	return h.tenant(space).match(m, Subscriber.Deliver)
}

// PublishGap tells a tenant's subscribers on all nodes that they may have missed a message.
func (h *Hub) PublishGap(space string) {
	if h.Peers != nil {
		h.Peers.Broadcast(encode(opGap, Channel, []byte(space)))
	}
	if t := h.tenant(space); t != nil {
		t.reportGap()
	}
}

// Lost is [cluster.Services.MessagesLost]. It tells all of this node's subscribers.
func (h *Hub) Lost() {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, t := range h.tenants {
		t.messages.replace(t.reportGap)
	}
}

// reportGap calls Missed for each subscription.
func (t *tenant) reportGap() {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, names := range t.subscribers {
		for name, subscribers := range names {
			for s := range subscribers {
				s.Missed(name)
			}
		}
	}
}

// Receivers returns what Publish would return.
func (h *Hub) Receivers(space string, m Message) int {
	return h.tenant(space).match(m, func(Subscriber, Message) {})
}

// match calls visit for each subscription that m matches, and returns their number. t may be nil.
func (t *tenant) match(m Message, visit func(Subscriber, Message)) (count int) {
	if t == nil {
		return 0
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.matchLocked(m, visit)
}

// matchLocked is like match. The caller holds the lock.
func (t *tenant) matchLocked(m Message, visit func(Subscriber, Message)) (count int) {
	all := func(subscribers map[Subscriber]bool) {
		for s := range subscribers {
			visit(s, m)
		}
		count += len(subscribers)
	}
	all(t.subscribers[m.Kind][m.Channel])
	if m.Kind == Shard || len(t.subscribers[Pattern]) == 0 {
		return count
	}
	ctx, cancel := context.WithTimeout(context.Background(), matchTimeout)
	defer cancel()
	channel := []byte(m.Channel)
	for pattern, subscribers := range t.subscribers[Pattern] {
		if keyspace.MatchContext(ctx, []byte(pattern), channel) {
			m.Kind, m.Pattern = Pattern, pattern
			all(subscribers)
		} else if ctx.Err() != nil {
			for s := range subscribers {
				s.Missed(pattern)
			}
		}
	}
	return count
}

// Receive is the [cluster.ChannelHandler] of [proto.ChannelMessages]. It ignores what it cannot decode.
func (h *Hub) Receive(from proto.Sender, payload []byte, _ time.Time) {
	switch op, kind, fields := decode(payload); {
	case op == opMessage && len(fields) == 3:
		if t := h.tenant(string(fields[0])); t != nil {
			t.receive(Message{Kind: kind, Channel: string(fields[1]), Payload: bytes.Clone(fields[2])})
		}
	case op == opGap && len(fields) == 1:
		if t := h.tenant(string(fields[0])); t != nil {
			t.messages.replace(t.reportGap)
		}
	case (op == opCount || op == opList) && len(fields) >= 2:
		if t := h.tenant(string(fields[1])); t != nil {
			_, _, kept := decode(bytes.Clone(payload))
			t.queries.add(len(payload), func() { h.serve(t, from, op, kind, kept) })
		} else {
			h.serve(nil, from, op, kind, fields)
		}
	case (op == opReply || op == opOverflow) && len(fields) >= 1:
		h.collect(op, fields)
	}
}
