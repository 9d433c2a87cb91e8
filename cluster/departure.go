package cluster

import (
	"time"

	"go.uber.org/zap"

	"klatch/proto"
)

// depart runs after memberlist has removed a boot of a node. If the boot is a member again by now, depart does nothing. If
// the node vanished without sending proto.Leave, it may have published news that has not arrived.
func (r *receiver) depart(sender proto.Sender, at time.Time) {
	left := r.senders.left(sender)
	silent := r.health.isSilent(sender)
	failed, ok := r.health.depart(sender, left, at)
	if !ok {
		return
	}
	r.senders.depart(sender)
	switch {
	case failed:
		if !silent { // otherwise silence has said so
			r.log.Warn("member vanished without leaving", zap.String("member", sender.Node))
		}
		r.fenceFailed()
	case left:
		r.members.forget(sender)
		r.log.Info("member left", zap.String("member", sender.Node))
	default: // the fence was raised when the first message of the new boot arrived
		r.log.Info("member restarted without leaving", zap.String("member", sender.Node))
	}
}

// silence runs when the process of a peer has ended, or when the peer has not answered for long. It does not wait until memberlist
// has removed the peer, which takes up to 14 seconds. If the peer is alive nevertheless, its next answer brings it back, and the
// mistake has only cost reads of the store.
func (r *receiver) silence(peer proto.Sender, at time.Time) {
	if !r.health.silence(peer, at) {
		return
	}
	r.members.silence()
	if !r.health.ended(peer) { // no later boot has replaced it
		r.log.Warn("member vanished without leaving", zap.String("member", peer.Node))
		r.fenceFailed()
	}
}

// fenceFailed raises the fence for a vanished node, unless the records in the store show later whether the node is dead. Until then,
// the last proof of the node limits the trust in copies; see trust. So reads from memory go on for some seconds, even if the store
// pauses because it has lost the same node.
func (r *receiver) fenceFailed() {
	if !r.health.records {
		r.fence(FenceNodeFailed)
	}
}

// recoverDropped runs after the inbox was full and messages were dropped. It raises the fence, because the dropped messages
// may have contained news. It also calls depart for each member that memberlist has removed, because this notice may have
// been dropped too.
func (r *receiver) recoverDropped() {
	r.fence(FenceDropped)
	for _, sender := range r.health.lost() {
		r.depart(sender, r.now())
	}
}

// compareRecords compares the members with the nodes whose record in the store has not expired. If the record of a vanished
// node has expired, the node is dead. compareRecords then raises the fence, because the node may have sent news before it
// died.
func (r *receiver) compareRecords(seen records) {
	if r.health.lapsed(seen) {
		r.fence(FenceNodeFailed)
	}
	for _, o := range seen.alive {
		if r.senders.left(o) {
			seen.left = append(seen.left, o)
		}
	}
	r.health.present(seen, func(o proto.Sender) bool {
		// If a node has left since the search began, ignore its record: the node deletes the record before it sends
		// proto.Leave. But if a search that began after proto.Leave still finds a record, the node is alive.
		return o.Node == r.self.Node || r.senders.leftSince(o, seen.at) || r.members.named(o.Node) != nil
	})
}

// clash describes an earlier boot of a node that still sends heartbeats, although a later boot is a member.
type clash struct {
	since    time.Time
	reported bool
}

// reportNameClash runs for each heartbeat. It logs a warning, only once, if two live nodes have the same name. After a
// restart, heartbeats of the earlier boot may still arrive for a moment. If they arrive for more than one second, the
// earlier boot is a second live node.
func (r *receiver) reportNameClash(from proto.Sender) {
	const maxClashes, inFlight = 64, time.Second
	other := r.members.named(from.Node)
	if from.Node != r.self.Node && (other == nil || other.sender == from) {
		return
	}
	c, known := r.clashes[from]
	switch {
	case !known:
		if len(r.clashes) >= maxClashes {
			clear(r.clashes)
		}
		r.clashes[from] = clash{since: r.now()}
	case known && !c.reported && r.now().Sub(c.since) > inFlight:
		r.clashes[from] = clash{reported: true}
		r.log.Warn("two live nodes have the same name; the node that started last is not ready: give it another name",
			zap.String("name", from.Node))
	}
}
