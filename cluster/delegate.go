package cluster

import (
	"sync"

	"github.com/hashicorp/memberlist"

	"klatch/proto"
)

// These are the protocol versions that this release can speak. memberlist refuses a node if the two nodes have no version in
// common.
const (
	delegateProtocolMin = 2
	delegateProtocolMax = 3
	// livenessProtocol is the first version whose nodes accept lifelines.
	livenessProtocol = 3
)

// maxStateItems limits the items that this node sends in a full exchange of states.
const maxStateItems = 1024

// delegate has the methods that memberlist calls. memberlist holds locks during most of these calls, so the methods
// only copy and enqueue data. They never call memberlist.
type delegate struct {
	*shared
	broadcaster   *broadcaster
	receiver      *receiver
	livenessConns *livenessConns
	recent        func() []proto.Notification

	mu   sync.Mutex // guards meta
	meta proto.NodeMeta
}

var (
	_ memberlist.Delegate      = (*delegate)(nil)
	_ memberlist.EventDelegate = (*delegate)(nil)
	_ memberlist.AliveDelegate = (*delegate)(nil)
)

// change changes the metadata that this node announces. It reports whether the metadata is different now.
func (d *delegate) change(edit func(*proto.NodeMeta)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.meta
	edit(&d.meta)
	return d.meta != before
}

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta.Encode()
}

// NotifyMsg implements memberlist.Delegate. memberlist calls it for the messages that reach it. The comment at the type receiver lists
// the next steps.
func (d *delegate) NotifyMsg(p []byte) { d.receiver.enqueueMessage(p) }

// GetBroadcasts implements memberlist.Delegate. It returns nothing, because the sender sends the news itself.
func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate. memberlist sends the result to another node in a full exchange of states. The
// result contains the number of this node's last batch and the items that Options.Recent returns.
func (d *delegate) LocalState(bool) []byte {
	// Read the number before the items. Then the items include all news up to this number.
	own := proto.Point{Sender: d.self, Last: d.ring.number()}
	var items []proto.Notification
	if d.recent != nil {
		items = d.recent()
		items = items[:min(len(items), maxStateItems)]
	}
	return proto.EncodeMessage(proto.State{Point: own, Items: items})
}

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState(p []byte, _ bool) { d.receiver.enqueueMessage(p) }

// NotifyAlive implements memberlist.AliveDelegate. It refuses nodes that do not run klatch.
func (d *delegate) NotifyAlive(node *memberlist.Node) error {
	if _, ok := parseMemberName(node.Name); !ok {
		return errNotKlatch
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(node *memberlist.Node) {
	p, ok := newPeer(node)
	if !ok {
		return
	}
	d.members.put(p)
	d.broadcaster.queueHeartbeat(p.sender, proto.ReplyDatagram)
	if p.sender != d.self {
		d.livenessConns.track(p)
	}
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(node *memberlist.Node) {
	if p, ok := newPeer(node); ok {
		d.members.put(p)
	}
}

// NotifyLeave implements memberlist.EventDelegate. memberlist calls it when a member has left, and also when a member has
// died. The member left on purpose only if it has sent proto.Leave.
func (d *delegate) NotifyLeave(node *memberlist.Node) {
	sender, ok := parseMemberName(node.Name)
	if !ok || sender == d.self {
		return
	}
	d.livenessConns.leave(sender)
	d.members.remove(sender)
	d.receiver.enqueue(arrival{gone: &sender})
}
