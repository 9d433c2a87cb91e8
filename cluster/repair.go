package cluster

import (
	"time"

	"klatch/proto"
)

const (
	// maxReplyBytes caps a RepairReply so that it fits in the socket buffers.
	maxReplyBytes = 64 << 10
	// maxBurstBytes caps the datagrams sent in reply to one request. The peer requests the rest separately.
	maxBurstBytes = 16 << 10
	// fewMissing is the maximum number of missing batches requested over UDP.
	fewMissing = 16
)

// requestRepair requests missing batches from their sender. If few are missing, the first request uses UDP only, since
// a lost handshake packet would delay a TCP connection by a second. Retries use both UDP and TCP.
func (r *receiver) requestRepair(wanted repair) {
	to := r.members.find(wanted.of)
	if to == nil {
		return // no longer a member; due will report giveUp
	}
	r.stats.add(&r.stats.RepairRequests, 1)
	request := proto.RepairRequest{From: r.self, To: to.sender.Incarnation, Missing: wanted.missing}
	few := wanted.count <= fewMissing
	if few {
		request.Reply = proto.ReplyDatagram
		r.broadcaster.send(proto.EncodeMessage(request), to)
	}
	if !few || wanted.again {
		request.Reply = proto.ReplyStream
		r.streams.send(to, proto.EncodeMessage(request), nil)
	}
}

// serveRepair retransmits the requested batches.
func (r *receiver) serveRepair(m proto.RepairRequest) {
	to := r.members.find(m.From)
	if to == nil || m.To != r.self.Incarnation {
		return
	}
	limit := maxReplyBytes
	if m.Reply == proto.ReplyDatagram {
		limit = maxBurstBytes
	}
	batches, gone := r.ring.collect(m.Missing[:min(len(m.Missing), maxGaps+1)], limit)
	if len(batches) == 0 && len(gone) == 0 {
		return
	}
	if m.Reply != proto.ReplyDatagram {
		r.streams.send(to, proto.EncodeMessage(proto.RepairReply{Sender: r.self, Batches: batches, Gone: gone}), nil)
		return
	}
	for _, batch := range batches {
		r.broadcaster.send(batch, to)
	}
	if len(gone) > 0 {
		r.broadcaster.send(proto.EncodeMessage(proto.RepairReply{Sender: r.self, Gone: gone}), to)
	}
}

// receiveRepair applies retransmitted batches. It raises the staleness barrier if the sender has discarded a batch that
// is still missing.
func (r *receiver) receiveRepair(m proto.RepairReply, at time.Time) {
	for _, message := range m.Batches {
		decoded, err := proto.DecodeMessage(message)
		batch, ok := decoded.(proto.Batch)
		if err != nil || !ok || batch.Sender != m.Sender {
			r.stats.add(&r.stats.DecodeErrors, 1)
			continue
		}
		r.receiveBatch(batch, at)
	}
	for _, gone := range m.Gone[:min(len(m.Gone), maxGaps+1)] {
		if r.senders.misses(m.Sender, gone) {
			r.raiseBarrier(BarrierGap)
			return
		}
	}
}
