package proto

import "math"

// Relay carries notifications through other members, to one that has not acknowledged them on the direct connection. It
// has no batch number, and is not acknowledged.
type Relay struct {
	Sender Sender // the node that published the items, whichever node forwards them
	Target Sender // the only node that applies them
	ID     uint64 // unique among the relays of Sender, so that each node can ignore duplicates
	// HopLimit is how many more nodes may gossip the message. As in IPv6 (RFC 8200, section 3), it makes the message
	// expire without a comparison of clocks.
	HopLimit uint8
	Items    []Notification
}

func (Relay) kind() (number, fields int) { return 6, 7 }

func (r Relay) wire(c *Codec) Message {
	c.sender(&r.Sender)
	c.sender(&r.Target)
	c.Uint(&r.ID)
	Clamped(c, &r.HopLimit, math.MaxUint8)
	c.items(&r.Items)
	return result[Message](c, r)
}
