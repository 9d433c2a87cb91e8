package proto

import "fmt"

// WireVersion is the first byte of every message. It changes only if the format of the bytes before the fields changes. A
// new type of message or item needs no new WireVersion.
const WireVersion = 1

// MaxMessageBytes is the largest message that fits into one datagram, together with memberlist's label and encryption. The
// sender must check the size, because memberlist does not.
const MaxMessageBytes = 1200

// Message is what one node sends to another, such as [Batch] or [Heartbeat].
type Message interface {
	kind() (number, fields int) // the number of the type in the encoded form, and how many fields encode writes
	encode(e *encoder)          // writes the fields
	decode(d *decoder) Message  // reads the fields in the same order and returns a new message; it does not use the receiver
}

// Messages returns an empty message of every type. Tests use it to cover all types.
func Messages() []Message {
	return []Message{
		Batch{}, Heartbeat{}, Leave{}, State{}, RepairRequest{}, RepairReply{}, Request{}, Reply{},
	}
}

var messageTypes = Messages()

// EncodeMessage returns the encoded form of a message. It does not limit the size. To make a [Batch] that fits into a
// datagram, use [PackBatch].
func EncodeMessage(m Message) []byte {
	e := newFrame(m)
	m.encode(e)
	return e.finish()
}

// newFrame begins a message. It writes everything that comes before the fields.
func newFrame(m Message) *encoder {
	e := newEncoder()
	number, fields := m.kind()
	e.buf.WriteByte(WireVersion)
	e.array(1 + fields)
	e.uint(uint64(number))
	return e
}

// DecodeMessage reads the encoded form of a message. The result does not share memory with p. The errors are [ErrCorrupt],
// [ErrSchema] for another WireVersion, and [ErrUnknownMessage] for a type that this release does not know.
func DecodeMessage(p []byte) (Message, error) {
	if len(p) == 0 {
		return nil, fmt.Errorf("%w: empty message", ErrCorrupt)
	}
	if p[0] != WireVersion {
		return nil, fmt.Errorf("%w: wire version %d, this release speaks %d", ErrSchema, p[0], WireVersion)
	}
	d := newDecoder(p[1:])
	elements := d.array(1)
	received := d.uint()
	if d.err != nil {
		return nil, fmt.Errorf("message: %w", d.err)
	}
	for _, t := range messageTypes {
		if number, fields := t.kind(); uint64(number) == received {
			m := t.decode(d)
			d.skipNewer(elements, 1+fields-d.absent)
			if err := d.expectEnd(); err != nil {
				return nil, fmt.Errorf("message: %w", err)
			}
			return m, nil
		}
	}
	return nil, fmt.Errorf("%w (%d)", ErrUnknownMessage, received)
}

// Sender is one boot of a node: the time from one start to the next stop. Each origin numbers its own batches.
type Sender struct {
	Node        string
	Incarnation uint64 // random, new at each start of the node
}

// sender writes two fields.
func (e *encoder) sender(o Sender) {
	e.string(o.Node)
	e.uint(o.Incarnation)
}

func (d *decoder) sender() Sender { return Sender{Node: d.string(), Incarnation: d.uint()} }

// Point says that Last is the highest batch number that an origin has used so far.
type Point struct {
	Sender Sender
	Last   uint64
}

// point writes three fields.
func (e *encoder) point(p Point) {
	e.sender(p.Sender)
	e.uint(p.Last)
}

func (d *decoder) point() Point { return Point{Sender: d.sender(), Last: d.uint()} }

// Leave is the last message of a node that leaves the cluster on purpose.
type Leave Point

func (Leave) kind() (number, fields int) { return 3, 3 }
func (l Leave) encode(e *encoder)        { e.point(Point(l)) }
func (Leave) decode(d *decoder) Message  { return Leave(d.point()) }

// State is the message of a full exchange of states between two nodes. It contains no records.
type State struct {
	Point Point
	// Items are news that every node must get, however old they are, such as purge stamps.
	Items []Notification
}

func (State) kind() (number, fields int) { return 4, 4 }

func (s State) encode(e *encoder) {
	e.point(s.Point)
	e.items(s.Items)
}

func (State) decode(d *decoder) Message {
	s := State{Point: d.point()}
	s.Items, _ = d.items()
	return s
}
