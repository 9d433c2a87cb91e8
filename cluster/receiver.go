package cluster

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/proto"
)

// The reasons for a fence.
const (
	FenceFirstContact = "first-contact" // first message from a node; this node does not know the earlier news
	FenceGap          = "gap"           // a batch was lost and could not be repaired
	FenceDropped      = "dropped"       // news arrived faster than the Handler applied it
	FenceNodeFailed   = "vanished"      // a node disappeared without leaving
)

// maxInbox limits the arrivals that wait in the inbox.
const maxInbox = 4096

// receiver processes the messages from other nodes. A message goes through these steps:
//
//	readPackets         the transport has received a datagram; a message by TCP comes through delegate.NotifyMsg
//	enqueueMessage      copy it into the inbox
//	run                 one goroutine takes the arrivals out, in order
//	receive             decode the message and choose the step for its type
//	receiveBatch        hand each item of news to the Handler, then note the batch's number
//	repairGaps          ask for the batches whose numbers are missing, or raise the fence
type receiver struct {
	*shared
	handler     Handler
	broadcaster *broadcaster
	calls       *calls

	inbox   chan arrival
	dropped atomic.Bool // an arrival did not fit into the inbox; run calls recoverDropped
	clashes map[proto.Sender]clash
}

// arrival is an entry of the inbox. Exactly one of message, gone, silent, records and missed is set.
type arrival struct {
	at      time.Time
	message []byte
	gone    *proto.Sender // a boot that memberlist has removed
	silent  *proto.Sender // a boot that does not answer, and that memberlist has not removed yet
	records *records
	missed  bool // see Cluster.Missed
}

// enqueueMessage puts a message into the inbox. It does not keep p.
func (r *receiver) enqueueMessage(p []byte) { r.enqueue(arrival{message: bytes.Clone(p)}) }

// enqueue never blocks, because memberlist calls it with its locks held.
func (r *receiver) enqueue(a arrival) {
	a.at = r.now()
	select {
	case r.inbox <- a:
	default:
		r.stats.add(&r.stats.ReceiveDrops, 1)
		r.dropped.Store(true)
	}
}

func (r *receiver) run(stop <-chan struct{}) {
	overdue := time.NewTimer(time.Hour)
	defer overdue.Stop()
	for {
		select {
		case <-stop:
			return
		case a := <-r.inbox:
			r.handle(a)
		case <-overdue.C:
			// First process the inbox, because it may contain the missing batches.
			if len(r.inbox) == 0 {
				r.repairGaps(r.now())
			}
		}
		if r.dropped.Swap(false) {
			r.recoverDropped()
		}
		if next, ok := r.senders.next(); ok {
			overdue.Reset(next.Sub(r.now()))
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
		r.fence(FenceNodeFailed)
	default:
		r.receive(a.message, a.at)
	}
	r.repairGaps(a.at)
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
		r.receiveState(m, at)
	case proto.RepairRequest:
		r.serveRepair(m)
	case proto.RepairReply:
		r.receiveRepair(m, at)
	case proto.Request:
		r.calls.receiveRequest(m)
	case proto.Reply:
		r.calls.receiveReply(m)
	default: // a later release has added this type
		r.stats.add(&r.stats.Unknown, 1)
		return
	}
	r.health.progress(r.senders.contiguous)
}

// receiveBatch first gives the items to the Handler, and then notes that the batch has arrived. After this note, heartbeats
// tell the peers that this node has applied the batch.
//
// If a batch has the number of an earlier one, its items are applied too. The earlier batch may be from a faulty member that
// used this origin's name.
func (r *receiver) receiveBatch(b proto.Batch, at time.Time) {
	if b.Seq == 0 || b.Seq > maxNumber {
		r.stats.add(&r.stats.DecodeErrors, 1)
		return
	}
	r.stats.add(&r.stats.BatchesReceived, 1)
	r.stats.add(&r.stats.Unknown, b.Unknown)
	if b.Sender == r.self {
		return
	}
	if r.senders.has(b.Sender, b.Seq) {
		r.stats.add(&r.stats.Duplicates, 1)
	} else if r.senders.wasRequested(b.Sender, b.Seq) {
		r.stats.add(&r.stats.Repairs, 1)
	}
	for _, item := range b.Items {
		r.handler.Apply(b.Sender, item)
	}
	r.stats.add(&r.stats.ItemsReceived, len(b.Items))
	r.fenceIfNew(r.senders.batch(b.Sender, b.Seq, at))
}

// repairGaps asks for missing batches. If they have been missing for too long, it raises the fence instead.
func (r *receiver) repairGaps(now time.Time) {
	repairs, giveUp := r.senders.due(now)
	if giveUp {
		r.fence(FenceGap)
		return
	}
	for _, wanted := range repairs {
		r.requestRepair(wanted)
	}
}

// fence calls the Handler's Fence, because news may be missing. The fence covers all batches that are missing now.
func (r *receiver) fence(reason string) {
	r.handler.Fence(reason)
	gaps := 0
	// After a first contact, continue to repair the gaps: the missing batches may contain events that clients wait for.
	if reason != FenceFirstContact {
		gaps = r.senders.closeGaps()
	}
	r.health.progress(r.senders.contiguous)
	r.stats.add(&r.stats.Gaps, gaps)
	r.stats.addReason(r.stats.Fences, reason)
	r.log.Debug("fence raised", zap.String("reason", reason), zap.Int("gaps", gaps))
}

// fenceIfNew raises the fence if first is true. Then the message was the first from its origin, and this node may have
// missed earlier news.
func (r *receiver) fenceIfNew(first bool) {
	if first {
		r.fence(FenceFirstContact)
	}
}

// setHighWater notes the last batch number of a sender. During a store outage, a staleness barrier disables the cache
// until the outage ends. So a node that starts then raises none if it has published nothing and replaces no failed
// incarnation.
func (r *receiver) setHighWater(from proto.Sender, last uint64, at time.Time) {
	if r.senders.setHighWater(from, last, at) && (last > 0 || !r.health.inOutage() || r.senders.replacesFailed(from)) {
		r.fence(FenceFirstContact)
	}
}

func (r *receiver) receiveHeartbeat(m proto.Heartbeat, at time.Time) {
	if m.Sender == r.self {
		return
	}
	// A peer cannot have applied a batch that this node has never sent.
	if m.Last > maxNumber || m.To == r.self.Incarnation && m.Applied > r.ring.number() {
		r.stats.add(&r.stats.DecodeErrors, 1)
		return
	}
	r.setHighWater(m.Sender, m.Last, at)
	if m.To != r.self.Incarnation {
		return
	}
	if first := r.health.onHeartbeat(m, at); first {
		r.members.claimName(m.Sender)
	}
	if m.Reply != proto.NoReply {
		r.broadcaster.queueHeartbeat(m.Sender, m.Reply)
	}
	r.reportNameClash(m.Sender)
}

func (r *receiver) receiveLeave(m proto.Leave, at time.Time) {
	if m.Sender != r.self && m.Last <= maxNumber {
		r.fenceIfNew(r.senders.leave(m.Sender, m.Last, at))
		r.members.dropPredecessors(m.Sender)
	}
}

func (r *receiver) receiveState(m proto.State, at time.Time) {
	if m.Point.Sender == r.self || m.Point.Last > maxNumber {
		return
	}
	for _, item := range m.Items {
		r.handler.Apply(m.Point.Sender, item)
	}
	r.setHighWater(m.Point.Sender, m.Point.Last, at)
}
