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
	kind() (number, fields int) // see tagged
	wire(c *Codec) Message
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
	c := newFrame()
	encodeHeader(c, m)
	m.wire(c)
	return c.finish()
}

// newFrame starts encoding a message.
func newFrame() *Codec {
	c := newEncoder()
	c.buf.WriteByte(WireVersion)
	return c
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
	c := newDecoder(p[1:])
	m, number, _ := decodeTagged(c, messageTypes)
	if m == nil && c.err == nil {
		return nil, fmt.Errorf("%w (%d)", ErrUnknownMessage, number)
	}
	if err := c.expectEnd(); err != nil {
		return nil, fmt.Errorf("message: %w", err)
	}
	return m, nil
}

// Sender identifies one incarnation of a node, from start to exit. Each sender numbers its batches independently.
type Sender struct {
	Node        string
	Incarnation uint64 // chosen at random on every start
}

// sender codes two fields.
func (c *Codec) sender(s *Sender) {
	c.String(&s.Node)
	c.Uint(&s.Incarnation)
}

// Point is a sender's highest batch number so far.
type Point struct {
	Sender Sender
	Last   uint64
}

// Leave is the final message of a node that leaves the cluster gracefully.
type Leave Point

func (Leave) kind() (number, fields int) { return 3, 3 }

func (l Leave) wire(c *Codec) Message {
	c.sender(&l.Sender)
	c.Uint(&l.Last)
	return result[Message](c, l)
}

// State is the payload of a push/pull sync. It contains no records.
type State struct {
	Point Point
	// Items are notifications that every node must receive however old they are, such as purges.
	Items []Notification
}

func (State) kind() (number, fields int) { return 4, 4 }

func (s State) wire(c *Codec) Message {
	c.sender(&s.Point.Sender)
	c.Uint(&s.Point.Last)
	c.items(&s.Items)
	return result[Message](c, s)
}
