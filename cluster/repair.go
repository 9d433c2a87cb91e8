package cluster

import (
	"time"

	"klatch/proto"
)

const (
	// maxReplyBytes limits one RepairReply, so that the reply fits into the buffers of a socket.
	maxReplyBytes = 64 << 10
	// maxBurstBytes limits the datagrams that answer one request. The peer sends another request for the rest.
	maxBurstBytes = 16 << 10
	// fewMissing is the highest number of missing batches that a node requests by datagram.
	fewMissing = 16
)

// requestRepair asks an origin for missing batches. If few are missing, the first request goes by datagram. TCP would be
// slow here: if one of the first packets of a connection is lost, the connection takes a second to open. Later requests go
// by datagram and by TCP.
func (r *receiver) requestRepair(wanted repair) {
	to := r.members.find(wanted.of)
	if to == nil {
		return // the origin is not a member now; due reports giveUp later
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

// serveRepair sends the requested batches to a peer again.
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

// receiveRepair processes the batches that an origin has sent again. If the origin no longer has a batch that is still
// missing here, receiveRepair raises the fence.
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
			r.fence(FenceGap)
			return
		}
	}
}
