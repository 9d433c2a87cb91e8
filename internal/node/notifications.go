package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/events"
	"klatch/internal/membership/liveness"
	"klatch/internal/membership/trust"
	"klatch/internal/sessiondb/replay"
	"klatch/proto"
)

// publisher is the cluster as the services see it. It passes their events through the event log, and checks the
// cluster's answers against the store.
type publisher struct {
	*cluster.Cluster
	events  *events.Log
	storage *storage
	ended   sync.Map      // incarnations for which IncarnationExited has returned true
	exits   atomic.Uint64 // counts them
}

// maxEnded bounds publisher.ended. An incarnation that is dropped from it is looked up again.
const maxEnded = 1024

// Publish implements record.Publisher. The event log numbers each event and delivers it to local subscribers.
func (p *publisher) Publish(items ...proto.Notification) {
	for _, item := range items {
		if event, ok := item.(proto.Event); ok {
			p.events.Publish(event, func(numbered proto.Event) { p.Cluster.Publish(numbered) })
		} else {
			p.Cluster.Publish(item)
		}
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
	return p.Cluster.Confirm(ctx, confirmed...)
}

// Settle implements record.Publisher.
func (p *publisher) Settle(ctx context.Context) error {
	var registered time.Time
	if m := p.storage.liveness.Load(); m != nil {
		registered = m.RegisteredSince()
	}
	return p.Cluster.Settle(ctx, registered)
}

// InSync reports whether cache entries may be served without revalidation.
func (p *publisher) InSync(now time.Time) bool {
	return p.storage.identity.Holds(now) && p.Cluster.InSync(now)
}

// IncarnationExited reports whether an incarnation has definitely exited: the cluster must know that it is gone, and
// the store must have no record of it.
func (p *publisher) IncarnationExited(incarnation proto.Sender) bool {
	if _, known := p.ended.Load(incarnation); known {
		return true
	}
	gone := p.Cluster.IncarnationExited(incarnation) && liveness.Ended(p.storage.driver, incarnation)
	if gone {
		if p.exits.Add(1)%maxEnded == 0 {
			p.ended.Clear()
		}
		p.ended.Store(incarnation, nil)
	}
	return gone
}

// receiver dispatches notifications from peers. The record engine handles them for all record kinds.
type receiver struct {
	gate     *trust.Gate
	services *services
}

// Apply implements cluster.Handler.
func (r receiver) Apply(from proto.Sender, item proto.Notification) { r.gate.Apply(from, item) }

// RaiseBarrier implements cluster.Handler.
func (r receiver) RaiseBarrier(reason string) { r.services.raiseBarrier(reason) }

// apply dispatches a notification that has passed the gate.
func (s *services) apply(from proto.Sender, item proto.Notification) {
	s.records.Apply(from, item)
	s.tenants.Apply(item)
	s.purges.Apply(item)
	switch it := item.(type) {
	case proto.Event:
		s.events.Receive(from, it)
	case proto.EventCursor:
		s.events.Join(it)
	case proto.Logout:
		replay.Of(s.sessions.Scope).Receive(it)
	}
}

// raiseBarrier tells each service that it may have missed notifications.
func (s *services) raiseBarrier(reason string) {
	if reason == cluster.BarrierNodeFailed {
		s.records.NodeFailed()
	}
	s.records.RaiseBarrier()
	s.tenants.RaiseBarrier()
	s.purges.RaiseBarrier()
	if reason != cluster.BarrierFirstContact { // on first contact, the event log detects gaps itself
		s.events.RaiseBarrier()
	}
}
