package proto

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

// items decodes a list of notifications, skipping and counting those of unknown type.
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
