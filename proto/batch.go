package proto

// Batch carries news. An origin numbers its batches from 1, without gaps.
type Batch struct {
	Origin Origin
	Seq    uint64
	Items  []Item
	// Confirm asks the receiver for a heartbeat at once. It is true if a caller waits until the items have been applied.
	Confirm bool
	// Unknown counts the items that the decoder skipped, because this release does not know their type. It is not sent.
	Unknown int
}

func (Batch) kind() (number, fields int) { return 1, 5 }

func (b Batch) encode(e *encoder) {
	e.origin(b.Origin)
	e.uint(b.Seq)
	e.items(b.Items)
	e.bool(b.Confirm)
}

func (Batch) decode(d *decoder) Message {
	b := Batch{Origin: d.origin(), Seq: d.uint()}
	b.Items, b.Unknown = d.items()
	b.Confirm = d.bool()
	return b
}

// batchOverhead is an upper limit for the size of a batch without its items and without the name of its origin.
const batchOverhead = 40

// PackBatch makes a [Batch] of items that [EncodeItem] has encoded. It takes items from the start of the list until limit
// bytes are full, but at least one item. It returns the message and the number of items in it.
func PackBatch(origin Origin, seq uint64, items [][]byte, confirm bool, limit int) (message []byte, packed int) {
	size := batchOverhead + len(origin.Node)
	for packed < len(items) && (packed == 0 || size+len(items[packed]) <= limit) {
		size += len(items[packed])
		packed++
	}
	e := newFrame(Batch{})
	e.origin(origin)
	e.uint(seq)
	e.array(packed)
	for _, item := range items[:packed] {
		e.raw(item)
	}
	e.bool(confirm)
	return e.finish(), packed
}

func (e *encoder) items(items []Item) {
	e.array(len(items))
	for _, item := range items {
		e.raw(EncodeItem(item))
	}
}

// items reads a list of items, and counts the items whose type this release does not know.
func (d *decoder) items() (items []Item, unknown int) {
	n := d.array(0)
	items = make([]Item, 0, n)
	for range n {
		item, ok := decodeItem(d)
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
