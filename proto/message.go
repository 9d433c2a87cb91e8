package proto

import "fmt"

// WireVersion is the first byte of every message. It changes only with the framing; new message and notification types
// do not require a new version.
const WireVersion = 1

// MaxMessageBytes is the largest message that fits in one datagram, allowing for memberlist's label and encryption.
// Senders must enforce it, because memberlist does not.
const MaxMessageBytes = 1200

// Message is a message between nodes, such as [Batch] or [Heartbeat].
type Message interface {
	kind() (number, fields int) // wire type number and field count
	encode(e *encoder)          // writes the fields
	decode(d *decoder) Message  // reads the fields into a new message, ignoring the receiver
}

// Messages returns the zero value of every message type, for exhaustive tests.
func Messages() []Message {
	return []Message{
		Batch{}, Heartbeat{}, Leave{}, State{}, RepairRequest{}, RepairReply{}, Request{}, Reply{},
	}
}

var messageTypes = Messages()

// EncodeMessage encodes m without limiting its size. Use [PackBatch] for a [Batch] that must fit in a datagram.
func EncodeMessage(m Message) []byte {
	e := newFrame(m)
	m.encode(e)
	return e.finish()
}

// newFrame starts encoding a message by writing its header.
func newFrame(m Message) *encoder {
	e := newEncoder()
	number, fields := m.kind()
	e.buf.WriteByte(WireVersion)
	e.array(1 + fields)
	e.uint(uint64(number))
	return e
}

// DecodeMessage decodes a message. The result does not alias p. It fails with [ErrCorrupt], with [ErrSchema] for a
// different WireVersion, or with [ErrUnknownMessage] for an unknown type.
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

// Sender identifies one incarnation of a node, from start to exit. Each sender numbers its batches independently.
type Sender struct {
	Node        string
	Incarnation uint64 // chosen at random on every start
}

// sender writes two fields.
func (e *encoder) sender(o Sender) {
	e.string(o.Node)
	e.uint(o.Incarnation)
}

func (d *decoder) sender() Sender { return Sender{Node: d.string(), Incarnation: d.uint()} }

// Point is a sender's highest batch number so far.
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

// Leave is the final message of a node that leaves the cluster gracefully.
type Leave Point

func (Leave) kind() (number, fields int) { return 3, 3 }
func (l Leave) encode(e *encoder)        { e.point(Point(l)) }
func (Leave) decode(d *decoder) Message  { return Leave(d.point()) }

// State is the payload of a push/pull sync. It contains no records.
type State struct {
	Point Point
	// Items are notifications that every node must receive however old they are, such as purges.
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
