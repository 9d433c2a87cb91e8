package proto

import "slices"

// Batch carries notifications. Each sender numbers its batches consecutively from 1.
type Batch struct {
	Sender Sender
	Seq    uint64
	Items  []Notification
	// Confirm requests an immediate heartbeat as acknowledgement, because a caller is waiting for the items to be
	// applied.
	Confirm bool
	// Unknown counts the items of unknown type that the decoder skipped. It is not encoded.
	Unknown int
}

func (Batch) kind() (number, fields int) { return 1, 5 }

func (b Batch) wire(c *Codec) Message {
	c.sender(&b.Sender)
	c.Uint(&b.Seq)
	b.Unknown = c.items(&b.Items)
	c.Bool(&b.Confirm)
	return result[Message](c, b)
}

// batchOverhead bounds the size of a batch, excluding its items and the sender's name.
const batchOverhead = 40

// PackBatch encodes a [Batch] from items produced by [EncodeNotification]. It packs the longest prefix that fits in
// limit bytes, but at least one item, and returns the message and the number of items packed.
func PackBatch(sender Sender, seq uint64, items [][]byte, confirm bool, limit int) (message []byte, packed int) {
	size := batchOverhead + len(sender.Node)
	for packed < len(items) && (packed == 0 || size+len(items[packed]) <= limit) {
		size += len(items[packed])
		packed++
	}
	c := newFrame()
	encodeHeader(c, Batch{})
	c.sender(&sender)
	c.Uint(&seq)
	c.array(packed, 0)
	for _, item := range items[:packed] {
		c.buf.Write(item)
	}
	c.Bool(&confirm)
	return c.finish(), packed
}

// items codes a list of notifications. A decoder skips those of unknown type and returns their number.
func (c *Codec) items(items *[]Notification) (unknown int) {
	List(c, items, 1, func(c *Codec, item *Notification) {
		if c.decoding {
			*item = decodeNotification(c)
		} else {
			encodeHeader(c, *item)
			(*item).wire(c)
		}
	})
	all := len(*items)
	if c.decoding {
		*items = slices.DeleteFunc(*items, func(item Notification) bool { return item == nil })
	}
	return all - len(*items)
}
