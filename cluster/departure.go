package cluster

import (
	"time"

	"go.uber.org/zap"

	"klatch/proto"
)

// depart handles memberlist's removal of an incarnation, unless it has since rejoined. A node that failed without
// sending proto.Leave may have published notifications that never arrived.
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
		if !silent { // otherwise already logged by silence
			r.log.Warn("member failed without leaving", zap.String("member", sender.Node))
		}
	case left:
		r.members.stopRejoining(sender)
		r.log.Info("member left", zap.String("member", sender.Node))
	default: // the barrier was raised on first contact with the new incarnation
		r.log.Info("member restarted without leaving", zap.String("member", sender.Node))
	}
}

// silence marks a peer as failed when its process has exited or it has stopped responding, without waiting up to 14
// seconds for memberlist to remove it. If the peer is in fact alive, its next reply restores it, and the false positive
// costs only store reads.
//
// No barrier is raised until the node records show that the peer is dead. Until then, its last heartbeat bounds how
// long this node stays in sync; see syncState. Cached reads thus continue for a few seconds, even if the store stalls
// because it lost the same node.
func (r *receiver) silence(peer proto.Sender, at time.Time) {
	if !r.health.silence(peer, at) {
		return
	}
	r.members.silence()
	signal(r.broadcaster.wake) // to start polling the peer
	if !r.health.ended(peer) && !r.senders.left(peer) {
		r.log.Warn("member failed without leaving", zap.String("member", peer.Node))
	}
}

// recoverDropped recovers from an inbox overflow. It raises the staleness barrier, since notifications may have been
// dropped, and calls depart for every member that memberlist has removed, since those events may have been dropped too.
func (r *receiver) recoverDropped() {
	r.raiseBarrier(BarrierDropped)
	for _, sender := range r.health.peersWhere(func(_ proto.Sender, l *link) bool { return l.lost }) {
		r.depart(sender, r.now())
	}
}

// compareRecords reconciles the membership with the unexpired node records. A failed node whose record has expired is
// dead, and its last notifications may have been lost, so the staleness barrier is raised.
func (r *receiver) compareRecords(seen records) {
	if r.health.lapsed(seen) {
		r.raiseBarrier(BarrierNodeFailed)
	}
	for _, o := range seen.alive {
		if r.senders.left(o) {
			seen.left = append(seen.left, o)
		}
	}
	r.health.setRegistered(seen, func(o proto.Sender) bool {
		// A registered node that is not a member keeps this node out of sync, because it may be writing. Three kinds of
		// record are exempt:
		//   - A record with this node's own name.
		//   - The record of a node that left after the read began. A node deletes its record before it sends
		//     proto.Leave, so if a read that began later still finds the record, the node is alive.
		//   - The record of an incarnation whose name now belongs to a live member, provided that a message from the
		//     old incarnation has arrived. Only then does expect raise a barrier for its lost notifications.
		return o.Node == r.self.Node || r.senders.leftSince(o, seen.at) ||
			r.members.named(o.Node) != nil && r.senders.knows(o)
	})
}
