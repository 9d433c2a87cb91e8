package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/events"
	"klatch/internal/membership/liveness"
	"klatch/proto"
	"klatch/store"
)

// publisher sends this node's notifications to the cluster. It exists before the cluster does, because the services
// need a publisher and the cluster needs the services. Until the cluster has started, it sends nothing.
type publisher struct {
	events  *events.Log
	records store.Store // holds the node records
	cluster atomic.Pointer[cluster.Cluster]
	ended   sync.Map // incarnations for which Gone has returned true

	mu    sync.Mutex           // guards early
	early []proto.Notification // published during startup, before attach

	sameStore func(time.Time) bool // see engine
}

// Publish implements record.Publisher. The event log numbers each event and delivers it to local subscribers.
func (p *publisher) Publish(items ...proto.Notification) {
	for _, item := range items {
		if event, ok := item.(proto.Event); ok {
			p.events.Publish(event, func(numbered proto.Event) { p.send(numbered) })
		} else {
			p.send(item)
		}
	}
}

func (p *publisher) send(item proto.Notification) {
	if c := p.clusterOrHold(item); c != nil {
		c.Publish(item)
	}
}

// clusterOrHold returns the cluster. If there is none yet, it keeps items for attach and returns nil. They must not be
// dropped, because peers raise no staleness barrier for a node that has published nothing.
func (p *publisher) clusterOrHold(items ...proto.Notification) *cluster.Cluster {
	if c := p.cluster.Load(); c != nil {
		return c
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.cluster.Load()
	if c == nil {
		p.early = append(p.early, items...)
	}
	return c
}

// attach connects the publisher to the cluster, and publishes what was held back.
func (p *publisher) attach(c *cluster.Cluster) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.Publish(p.early...)
	p.early = nil
	p.cluster.Store(c)
}

// Flush implements record.Publisher.
func (p *publisher) Flush() {
	if c := p.cluster.Load(); c != nil {
		c.Flush()
	}
}

// expedite implements record.Options.Superseded.
func (p *publisher) expedite(peer proto.Sender) {
	if c := p.cluster.Load(); c != nil {
		c.Expedite(peer)
	}
}

// catchUp implements record.Options.CatchUp.
func (p *publisher) catchUp(now time.Time) {
	if c := p.cluster.Load(); c != nil {
		c.CatchUp(now)
	}
}

// Confirm implements record.Publisher.
func (p *publisher) Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string) {
	confirmed := make([]proto.Notification, 0, len(items))
	for _, item := range items {
		if event, ok := item.(proto.Event); ok {
			p.Publish(event)
			item = event.Invalidate() // the event was sent first, so acknowledging this implies receiving it
		}
		confirmed = append(confirmed, item)
	}
	if c := p.clusterOrHold(confirmed...); c != nil {
		return c.Confirm(ctx, confirmed...)
	}
	return nil
}

// InSync reports whether cache entries may be served without revalidation.
func (p *publisher) InSync(now time.Time) bool {
	if p.sameStore != nil && !p.sameStore(now) {
		return false
	}
	c := p.cluster.Load()
	return c != nil && c.InSync(now)
}

// Gone reports whether an incarnation has definitely exited: the cluster must know that it is gone, and the store must
// have no record of it.
func (p *publisher) Gone(incarnation proto.Sender) bool {
	if _, known := p.ended.Load(incarnation); known {
		return true
	}
	c := p.cluster.Load()
	gone := c != nil && c.Gone(incarnation) && liveness.Ended(p.records, incarnation)
	if gone {
		p.ended.Store(incarnation, nil)
	}
	return gone
}

// Members implements cluster.Peers.
func (p *publisher) Members() []cluster.Member {
	if c := p.cluster.Load(); c != nil {
		return c.Members()
	}
	return nil
}

// Invoke implements cluster.Peers.
func (p *publisher) Invoke(
	ctx context.Context, member string, method cluster.MethodSpec, request []byte,
) ([]byte, error) {
	if c := p.cluster.Load(); c != nil {
		return c.Invoke(ctx, member, method, request)
	}
	return nil, cluster.ErrUnreachable
}

// Serving reports whether a node accepts requests. Before the cluster has started, it returns true.
func (p *publisher) Serving(node string) bool {
	c := p.cluster.Load()
	return c == nil || c.Serving(node)
}

// receiver dispatches notifications from peers. The record engine handles them for all record kinds.
type receiver struct{ *engine }

func (e *engine) receiver() receiver { return receiver{e} }

// Apply implements cluster.Handler.
func (r receiver) Apply(from proto.Sender, item proto.Notification) { r.gate.Apply(from, item) }

// apply dispatches a notification that has passed the gate.
func (e *engine) apply(from proto.Sender, item proto.Notification) {
	e.records.Apply(from, item)
	e.tenants.Apply(item)
	e.purges.Apply(item)
	switch it := item.(type) {
	case proto.Event:
		e.events.Receive(from, it)
	case proto.EventCursor:
		e.events.Join(it)
	}
}

// RaiseBarrier implements cluster.Handler.
func (r receiver) RaiseBarrier(reason string) {
	if reason == cluster.BarrierNodeFailed {
		r.records.NodeFailed()
	}
	r.records.RaiseBarrier()
	r.tenants.RaiseBarrier()
	r.purges.RaiseBarrier()
	if reason != cluster.BarrierFirstContact { // on first contact, the event log detects gaps itself
		r.events.RaiseBarrier()
	}
}
