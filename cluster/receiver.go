package cluster

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/proto"
)

// Reasons for raising the staleness barrier.
const (
	BarrierFirstContact = "first-contact" // first message from a node, whose earlier notifications are unknown
	BarrierGap          = "gap"           // a batch was lost with its connection, or dropped by its sender
	BarrierDropped      = "dropped"       // notifications arrived faster than the Handler applied them
	BarrierNodeFailed   = "failed"        // a node failed without leaving
)

// maxInbox is the capacity of the inbox.
const maxInbox = 4096

// receiver processes incoming messages in these stages:
//
//	Cluster.readFrames  decrypts a message and adds it to the inbox
//	run                 drains the inbox in order, on a single goroutine
//	receive             decodes the message and dispatches on its type
//	expect              raises the staleness barrier if an earlier batch is missing
//	receiveBatch        passes each notification to the Handler, then records the batch number
type receiver struct {
	*shared
	handler     Handler
	broadcaster *broadcaster
	calls       *calls
	relay       *relay

	inbox   chan arrival
	backlog backlog
	dropped atomic.Bool // the inbox overflowed; run calls recoverDropped
	raised  bool        // the staleness barrier has been raised at least once
}

// arrival is an entry of the inbox. Exactly one of message, gone, silent, records and missed is set.
type arrival struct {
	at      time.Time
	message []byte
	gone    *proto.Sender // removed by memberlist
	silent  *proto.Sender // unresponsive, but not yet removed by memberlist
	records *records
	missed  bool // see Cluster.ReportMissedNode
}

// enqueueMessage adds a message to the inbox. It does not retain p.
func (r *receiver) enqueueMessage(p []byte) { r.enqueue(arrival{message: bytes.Clone(p)}) }

// enqueue never blocks, because memberlist calls it with its locks held.
func (r *receiver) enqueue(a arrival) {
	a.at = r.now()
	r.backlog.add()
	select {
	case r.inbox <- a:
	default:
		r.backlog.done()
		r.stats.add(&r.stats.ReceiveDrops, 1)
		r.dropped.Store(true)
	}
}

func (r *receiver) run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case a := <-r.inbox:
			r.handle(a)
			r.backlog.done()
		}
		if r.dropped.Swap(false) {
			r.recoverDropped()
		}
	}
}

func (r *receiver) handle(a arrival) {
	switch {
	case a.gone != nil:
		r.depart(*a.gone, a.at)
	case a.silent != nil:
		r.silence(*a.silent, a.at)
	case a.records != nil:
		r.compareRecords(*a.records)
	case a.missed:
		r.raiseBarrier(BarrierNodeFailed)
	default:
		r.receive(a.message, a.at)
	}
}

func (r *receiver) receive(p []byte, at time.Time) {
	message, err := proto.DecodeMessage(p)
	if err != nil && !errors.Is(err, proto.ErrUnknownMessage) {
		r.stats.add(&r.stats.DecodeErrors, 1)
		return
	}
	switch m := message.(type) {
	case proto.Batch:
		r.receiveBatch(m, at)
		if m.Confirm {
			r.broadcaster.queueAck(m.Sender)
		}
	case proto.Heartbeat:
		r.receiveHeartbeat(m, at)
	case proto.Leave:
		r.receiveLeave(m, at)
	case proto.State:
		r.receiveState(m)
	case proto.Relay:
		r.relay.receive(m, r.handler)
	case proto.Probe:
		r.health.onProbe(m)
	case proto.Request:
		r.calls.receiveRequest(m)
	case proto.Reply:
		r.calls.receiveReply(m)
	default: // a message type from a newer release
		r.stats.add(&r.stats.Unknown, 1)
	}
}

// receiveBatch applies a batch and only then records it, because heartbeats acknowledge recorded batches as applied.
//
// A batch with a duplicate number is applied too, in case the earlier one came from a faulty member impersonating the
// sender.
func (r *receiver) receiveBatch(b proto.Batch, at time.Time) {
	if b.Seq == 0 {
		r.stats.add(&r.stats.DecodeErrors, 1)
		return
	}
	r.stats.add(&r.stats.BatchesReceived, 1)
	r.stats.add(&r.stats.Unknown, b.Unknown)
	if b.Sender == r.self {
		return
	}
	r.expect(b.Sender, b.Seq-1)
	for _, item := range b.Items {
		r.handler.Apply(b.Sender, item)
	}
	r.stats.add(&r.stats.ItemsReceived, len(b.Items))
	r.senders.advance(b.Sender, b.Seq, false, at)
}

// raiseBarrier raises the staleness barrier.
func (r *receiver) raiseBarrier(reason string) {
	r.health.noteBarrier(r.now())
	r.handler.RaiseBarrier(reason)
	r.raised = true
	r.stats.addReason(r.stats.Barriers, reason)
	r.log.Debug("staleness barrier raised", zap.String("reason", reason))
}

// expect raises the staleness barrier unless a sender's batches up to last have arrived. A connection delivers in
// order, so a missing batch is lost.
//
// A new sender that has used no number needs no staleness barrier. Every notification takes a number, even a dropped
// one, and all of them are tracked from here on, so a loss shows as a gap. There are two exceptions:
//   - The sender replaces an incarnation that failed, whose last notifications nothing else accounts for.
//   - This node has raised no barrier yet. The Handler needs one to learn that the node has peers. This is skipped in
//     a store outage, when a barrier disables the cache until the outage ends.
func (r *receiver) expect(from proto.Sender, last uint64) {
	switch {
	case r.senders.misses(from, last):
		r.raiseBarrier(BarrierGap)
	case r.senders.knows(from):
	case last > 0, r.senders.replacesFailed(from), !r.raised && !r.health.inOutage():
		r.raiseBarrier(BarrierFirstContact)
	}
}

func (r *receiver) receiveHeartbeat(m proto.Heartbeat, at time.Time) {
	if m.Sender == r.self {
		return
	}
	// A peer cannot have applied a batch that this node has never sent.
	if m.To == r.self.Incarnation && m.Applied > r.seq.Load() {
		r.stats.add(&r.stats.DecodeErrors, 1)
		return
	}
	r.expect(m.Sender, m.Last)
	r.senders.advance(m.Sender, m.Last, false, at)
	if m.To != r.self.Incarnation {
		return
	}
	for _, predecessor := range r.health.replacedBy(m.Sender) {
		// A predecessor's notifications may be lost. expect has raised the barrier for that only if some message from
		// the predecessor had arrived.
		if !r.senders.knows(predecessor) {
			r.raiseBarrier(BarrierFirstContact)
		}
	}
	if first := r.health.onHeartbeat(m, at); first {
		r.members.claimName(m.Sender)
	}
	if m.Expedite {
		r.broadcaster.expedite(at)
	}
	if m.Poll {
		r.broadcaster.queueHeartbeat(m.Sender)
	}
}

func (r *receiver) receiveLeave(m proto.Leave, at time.Time) {
	if m.Sender != r.self && m.Last > 0 {
		r.expect(m.Sender, m.Last-1)
		r.senders.advance(m.Sender, m.Last, true, at)
		r.broadcaster.queueAck(m.Sender)
		r.members.dropPredecessors(m.Sender)
	}
}

func (r *receiver) receiveState(m proto.State) {
	if m.Sender == r.self {
		return
	}
	for _, item := range m.Items {
		r.handler.Apply(m.Sender, item)
	}
}
