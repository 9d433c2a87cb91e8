package proto

// Range is an inclusive range of batch numbers.
type Range struct{ First, Last uint64 }

// RepairRequest requests the retransmission of missing batches.
type RepairRequest struct {
	From    Sender // the requester
	To      uint64 // the incarnation that sent the batches
	Missing []Range
	Reply   ReplyPath // ReplyDatagram requests one datagram per batch; otherwise a [RepairReply]
}

func (RepairRequest) kind() (number, fields int) { return 5, 5 }

func (r RepairRequest) encode(e *encoder) {
	e.sender(r.From)
	e.uint(r.To)
	e.ranges(r.Missing)
	e.uint(uint64(r.Reply))
}

func (RepairRequest) decode(d *decoder) Message {
	return RepairRequest{From: d.sender(), To: d.uint(), Missing: d.ranges(), Reply: d.replyPath()}
}

// RepairReply carries retransmitted batches. A requested batch that is in neither Batches nor Gone did not fit, and may
// be requested again.
type RepairReply struct {
	Sender  Sender
	Batches [][]byte // as originally encoded
	Gone    []Range  // batches that were discarded or never sent
}

func (RepairReply) kind() (number, fields int) { return 6, 4 }

func (r RepairReply) encode(e *encoder) {
	e.sender(r.Sender)
	e.array(len(r.Batches))
	for _, batch := range r.Batches {
		e.bytes(batch)
	}
	e.ranges(r.Gone)
}

func (RepairReply) decode(d *decoder) Message {
	reply := RepairReply{Sender: d.sender()}
	for range d.array(0) {
		if d.err != nil {
			break
		}
		reply.Batches = append(reply.Batches, d.bytes())
	}
	reply.Gone = d.ranges()
	return reply
}

func (e *encoder) ranges(ranges []Range) {
	e.array(len(ranges))
	for _, r := range ranges {
		e.array(2)
		e.uint(r.First)
		e.uint(r.Last)
	}
}

func (d *decoder) ranges() []Range {
	return list(d, 2, func(d *decoder) Range { return Range{First: d.uint(), Last: d.uint()} })
}
