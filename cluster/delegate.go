package cluster

import (
	"github.com/hashicorp/memberlist"

	"klatch/proto"
)

// Protocol versions supported by this release. memberlist rejects a node with no version in common.
const (
	delegateProtocolMin = 4
	delegateProtocolMax = 4
)

// maxStateItems caps the notifications sent in a push/pull sync.
const maxStateItems = 1024

// delegate implements memberlist's callbacks. memberlist holds locks during most of them, so they only copy and enqueue
// data, and never call back into memberlist.
type delegate struct{ *Cluster }

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte { return d.meta.Load().Encode() }

// NotifyMsg implements memberlist.Delegate. It receives gossip, and the datagrams of sendProbes and watchLinks.
func (d delegate) NotifyMsg(p []byte) { d.receiver.enqueueMessage(p) }

// GetBroadcasts implements memberlist.Delegate. It returns nothing unless a link is broken.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.relay.queue.take(overhead, limit)
}

// LocalState implements memberlist.Delegate. The state for a push/pull sync consists of the notifications from
// Services.Recent.
func (d delegate) LocalState(bool) []byte {
	var items []proto.Notification
	if d.recent != nil {
		items = d.recent()
		items = items[:min(len(items), maxStateItems)]
	}
	return proto.EncodeMessage(proto.State{Sender: d.self, Items: items})
}

// MergeRemoteState implements memberlist.Delegate.
func (d delegate) MergeRemoteState(p []byte, _ bool) { d.receiver.enqueueMessage(p) }

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes that are not running klatch.
func (d delegate) NotifyAlive(node *memberlist.Node) error {
	if _, ok := parseMemberName(node.Name); !ok {
		return errNotKlatch
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(node *memberlist.Node) {
	p, ok := newPeer(node)
	if !ok {
		return
	}
	if p.sender != d.self {
		d.conns.track(p) // first, so that every member has a connection
		d.peerStreams.track(p)
		d.gate.Joined(p.sender)
	}
	d.members.put(p)
	d.broadcaster.queueHeartbeat(p.sender)
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(node *memberlist.Node) {
	if p, ok := newPeer(node); ok {
		d.members.put(p)
	}
}

// NotifyLeave implements memberlist.EventDelegate. memberlist calls it for both departed and dead members; only
// proto.Leave marks a departure as graceful.
func (d delegate) NotifyLeave(node *memberlist.Node) {
	sender, ok := parseMemberName(node.Name)
	if !ok || sender == d.self {
		return
	}
	d.conns.leave(sender)
	d.peerStreams.leave(sender)
	d.members.remove(sender)
	d.receiver.enqueue(arrival{gone: &sender})
}
