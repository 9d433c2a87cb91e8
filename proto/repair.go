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

func (r RepairRequest) wire(c *Codec) Message {
	c.sender(&r.From)
	c.Uint(&r.To)
	c.ranges(&r.Missing)
	Clamped(c, &r.Reply, ReplyStream)
	return result[Message](c, r)
}

// RepairReply carries retransmitted batches. A requested batch that is in neither Batches nor Gone did not fit, and may
// be requested again.
type RepairReply struct {
	Sender  Sender
	Batches [][]byte // as originally encoded
	Gone    []Range  // batches that were discarded or never sent
}

func (RepairReply) kind() (number, fields int) { return 6, 4 }

func (r RepairReply) wire(c *Codec) Message {
	c.sender(&r.Sender)
	List(c, &r.Batches, 1, (*Codec).Bytes)
	c.ranges(&r.Gone)
	return result[Message](c, r)
}

func (c *Codec) ranges(all *[]Range) {
	Tuples(c, all, 2, func(c *Codec, r *Range) {
		c.Uint(&r.First)
		c.Uint(&r.Last)
	})
}
