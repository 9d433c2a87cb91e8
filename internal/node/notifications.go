package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/events"
	"klatch/internal/membership/liveness"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// news publishes the changes of this node to the cluster. The node creates news before the cluster, because the sessions need
// news, and the cluster needs the sessions. Until the cluster has started, news sends nothing.
type news struct {
	events  *events.Log
	records store.Store // the store with the records of the nodes
	cluster atomic.Pointer[cluster.Cluster]
	ended   sync.Map // the boots for which Gone has returned true

	sameStore func(time.Time) bool // see engineOptions
}

// Publish implements record.Publisher. The event log first gives each event a number and passes it to the followers on this node.
func (n *news) Publish(items ...proto.Notification) {
	for _, item := range items {
		if event, ok := item.(proto.Event); ok {
			n.events.Publish(event, func(numbered proto.Event) { n.send(numbered) })
		} else {
			n.send(item)
		}
	}
}

func (n *news) send(item proto.Notification) {
	if c := n.cluster.Load(); c != nil {
		c.Publish(item)
	}
}

// Confirm implements record.Publisher.
func (n *news) Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string) {
	c := n.cluster.Load()
	confirmed := make([]proto.Notification, 0, len(items))
	for _, item := range items {
		if event, ok := item.(proto.Event); ok {
			n.Publish(event)
			item = event.Invalidate() // a peer that confirms this item has also received the event, which was sent before
		}
		confirmed = append(confirmed, item)
	}
	if c == nil {
		return nil
	}
	return c.Confirm(ctx, confirmed...)
}

// InSync reports whether copies may be used without checking them with the store.
func (n *news) InSync(now time.Time) bool {
	if n.sameStore != nil && !n.sameStore(now) {
		return false
	}
	c := n.cluster.Load()
	return !gossip || c != nil && c.InSync(now)
}

// Gone reports whether a boot (one start of a node) has certainly ended. It returns true only if the cluster knows that the boot
// has ended and the store has no record of the boot.
func (n *news) Gone(incarnation proto.Sender) bool {
	if _, known := n.ended.Load(incarnation); known {
		return true
	}
	c := n.cluster.Load()
	gone := c != nil && c.Gone(incarnation) && liveness.Ended(n.records, proto.DefaultTenant, incarnation)
	if gone {
		n.ended.Store(incarnation, nil)
	}
	return gone
}

// Members implements cluster.Peers.
func (n *news) Members() []cluster.Member {
	if c := n.cluster.Load(); c != nil {
		return c.Members()
	}
	return nil
}

// Invoke implements cluster.Peers.
func (n *news) Invoke(ctx context.Context, member string, method cluster.MethodSpec, request []byte) ([]byte, error) {
	if c := n.cluster.Load(); c != nil {
		return c.Invoke(ctx, member, method, request)
	}
	return nil, cluster.ErrUnreachable
}

// Serving reports whether a node accepts requests. Before the cluster has started, it returns true.
func (n *news) Serving(node string) bool {
	c := n.cluster.Load()
	return c == nil || c.Serving(node)
}

// receiver passes the news of other nodes to the parts of this node.
type receiver struct {
	records *record.Engine
	tenants *Tenants
	purges  *purge.Register
	events  *events.Log
}

var _ cluster.Handler = receiver{}

func (e *engine) receiver() receiver {
	return receiver{e.records, e.tenants, e.purges, e.events}
}

// Apply implements cluster.Handler.
func (r receiver) Apply(from proto.Sender, item proto.Notification) {
	r.records.Apply(from, item)
	r.tenants.Apply(item)
	r.purges.Apply(item)
	switch it := item.(type) {
	case proto.Event:
		r.events.Receive(from, it)
	case proto.EventCursor:
		r.events.Join(it)
	}
}

// Fence implements cluster.Handler.
func (r receiver) Fence(reason string) {
	r.records.RaiseBarrier()
	r.tenants.Fence()
	r.purges.Fence()
	if reason != cluster.FenceFirstContact { // after the first contact with a node, the event log finds missing events itself
		r.events.Fence()
	}
}
