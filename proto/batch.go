package proto

// Batch carries news. An origin numbers its batches from 1, without gaps.
type Batch struct {
	Sender Sender
	Seq    uint64
	Items  []Notification
	// Confirm asks the receiver for a heartbeat at once. It is true if a caller waits until the items have been applied.
	Confirm bool
	// Unknown counts the items that the decoder skipped, because this release does not know their type. It is not sent.
	Unknown int
}

func (Batch) kind() (number, fields int) { return 1, 5 }

func (b Batch) encode(e *encoder) {
	e.sender(b.Sender)
	e.uint(b.Seq)
	e.items(b.Items)
	e.bool(b.Confirm)
}

func (Batch) decode(d *decoder) Message {
	b := Batch{Sender: d.sender(), Seq: d.uint()}
	b.Items, b.Unknown = d.items()
	b.Confirm = d.bool()
	return b
}

// batchOverhead is an upper limit for the size of a batch without its items and without the name of its origin.
const batchOverhead = 40

// PackBatch makes a [Batch] of items that [EncodeNotification] has encoded. It takes items from the start of the list until limit
// bytes are full, but at least one item. It returns the message and the number of items in it.
func PackBatch(sender Sender, seq uint64, items [][]byte, confirm bool, limit int) (message []byte, packed int) {
	size := batchOverhead + len(sender.Node)
	for packed < len(items) && (packed == 0 || size+len(items[packed]) <= limit) {
		size += len(items[packed])
		packed++
	}
	e := newFrame(Batch{})
	e.sender(sender)
	e.uint(seq)
	e.array(packed)
	for _, item := range items[:packed] {
		e.raw(item)
	}
	e.bool(confirm)
	return e.finish(), packed
}

func (e *encoder) items(items []Notification) {
	e.array(len(items))
	for _, item := range items {
		e.raw(EncodeNotification(item))
	}
}

// items reads a list of items, and counts the items whose type this release does not know.
func (d *decoder) items() (items []Notification, unknown int) {
	n := d.array(0)
	items = make([]Notification, 0, n)
	for range n {
		item, ok := decodeNotification(d)
		switch {
		case d.err != nil:
			return nil, 0
		case ok:
			items = append(items, item)
		default:
			unknown++
		}
	}
	return items, unknown
}
