package proto

import "time"

// Heartbeat tells a peer the number of the sender's last batch. So the peer notices a lost batch even if no other batch
// follows. It also tells the peer which of the peer's batches have arrived. From Sent, Echo and Held, both nodes calculate
// how old their knowledge of each other is, as in NTP (RFC 5905, section 8).
type Heartbeat struct {
	Sender Sender
	Last   uint64
	To     uint64 // the boot of the peer
	Sent   uint64 // the sender's wall clock in microseconds; each heartbeat to the same peer has a higher value
	// Echo is the field Sent of the latest heartbeat that has arrived from the peer, or 0 if none has arrived. The sender
	// reads Echo before Last, so that Last includes all news up to the moment when Echo was read. Echo is also 0
	// in a heartbeat that only confirms batches.
	Echo uint64
	// Held is the time from the arrival of the peer's heartbeat until this heartbeat was sent. It is encoded in
	// microseconds.
	Held time.Duration
	// Applied is the number of a batch of the peer. The sender has applied all batches of the peer up to this number. If
	// some were lost, the sender has raised its fence instead.
	Applied uint64
	Reply   ReplyPath
	// StoreDownFor is zero while the sender can read the store. Otherwise it is the time since its last successful read
	// began. It is encoded in microseconds.
	StoreDownFor time.Duration
}

// maxMicros limits decoded durations, so that time.Duration does not overflow.
const maxMicros = 9e15

func (Heartbeat) kind() (number, fields int) { return 2, 10 }

func (h Heartbeat) encode(e *encoder) {
	e.sender(h.Sender)
	e.uint(h.Last)
	e.uint(h.To)
	e.uint(h.Sent)
	e.uint(h.Echo)
	e.uint(uint64(max(h.Held, 0) / time.Microsecond))
	e.uint(h.Applied)
	e.uint(uint64(h.Reply))
	e.uint(uint64(max(h.StoreDownFor, 0) / time.Microsecond))
}

func (Heartbeat) decode(d *decoder) Message {
	return Heartbeat{
		Sender: d.sender(), Last: d.uint(), To: d.uint(), Sent: d.uint(), Echo: d.uint(),
		Held:    time.Duration(min(d.uint(), maxMicros)) * time.Microsecond,
		Applied: d.uint(), Reply: d.replyPath(),
		StoreDownFor: time.Duration(min(d.optionalUint(), maxMicros)) * time.Microsecond,
	}
}

// ReplyPath says how to answer a [Heartbeat], a [RepairRequest] or a [Request].
type ReplyPath uint8

// The ways to answer.
const (
	NoReply       ReplyPath = 0
	ReplyDatagram ReplyPath = 1
	ReplyStream   ReplyPath = 2 // by TCP, because datagrams seem to be lost
)

func (d *decoder) replyPath() ReplyPath { return ReplyPath(min(d.uint(), uint64(ReplyStream))) }
