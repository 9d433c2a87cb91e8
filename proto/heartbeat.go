package proto

import "time"

// Heartbeat carries the sender's last batch number, which reveals a lost batch even if no other follows, and
// acknowledges the peer's batches. From Sent, Echo and Held, each side bounds the age of its view of the other, as in
// NTP (RFC 5905, section 8).
type Heartbeat struct {
	Sender Sender
	Last   uint64
	To     uint64 // the recipient's incarnation
	Sent   uint64 // sender's wall clock in microseconds; increases per peer, unless the clock is set back
	// Echo is the Sent of the latest heartbeat received from the peer. It is 0 if there is none, and in a pure
	// acknowledgement. The sender reads Echo before Last, so Last covers everything published up to that point.
	Echo uint64
	// Held is the delay between receiving the echoed heartbeat and sending this one. It is encoded in microseconds.
	Held time.Duration
	// Applied is a cumulative acknowledgement: the sender has applied all of the peer's batches up to this number, or
	// raised its staleness barrier for those that were lost.
	Applied uint64
	Poll    bool // requests an immediate heartbeat in return
	// StoreDownFor is zero while the sender can read the store. Otherwise it is the time since its last successful read
	// began. It is encoded in microseconds.
	StoreDownFor time.Duration
	// Expedite requests invalidations without delay, because the peer's recent writes have superseded entries in the
	// sender's cache.
	Expedite bool
}

// maxMicros limits decoded durations, so that time.Duration does not overflow.
const maxMicros = 9e15

func (c *Codec) micros(d *time.Duration) {
	n := uint64(max(d.Microseconds(), 0))
	c.Uint(&n)
	set(c, d, time.Duration(min(n, maxMicros))*time.Microsecond)
}

func (Heartbeat) kind() (number, fields int) { return 2, 11 }

func (h Heartbeat) wire(c *Codec) Message {
	c.sender(&h.Sender)
	c.Uint(&h.Last)
	c.Uint(&h.To)
	c.Uint(&h.Sent)
	c.Uint(&h.Echo)
	c.micros(&h.Held)
	c.Uint(&h.Applied)
	c.Bool(&h.Poll)
	c.micros(&h.StoreDownFor)
	c.Bool(&h.Expedite)
	return result[Message](c, h)
}
