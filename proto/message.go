package proto

import "fmt"

// WireVersion is the first byte of every message. It changes only with the framing; new message and notification types
// do not require a new version.
const WireVersion = 1

// Message is a message between nodes, such as [Batch] or [Heartbeat].
type Message interface {
	kind() (number, fields int) // see tagged
	wire(c *Codec) Message
}

// Messages returns the zero value of every message type, for exhaustive tests.
func Messages() []Message {
	return []Message{Batch{}, Heartbeat{}, Leave{}, State{}, Probe{}, Relay{}, Request{}, Reply{}}
}

var messageTypes = Messages()

// EncodeMessage encodes m without limiting its size. Use [PackBatch] for a [Batch] of limited size.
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

// Leave is the final message of a node that leaves the cluster gracefully.
type Leave struct {
	Sender Sender
	Last   uint64 // the number of this message, which is counted and acknowledged like a [Batch]
}

func (Leave) kind() (number, fields int) { return 3, 3 }

func (l Leave) wire(c *Codec) Message {
	c.sender(&l.Sender)
	c.Uint(&l.Last)
	return result[Message](c, l)
}

// State is the payload of a push/pull sync. It contains no records.
type State struct {
	Sender Sender
	// Items are notifications that every node must receive however old they are, such as purges.
	Items []Notification
}

func (State) kind() (number, fields int) { return 4, 3 }

func (s State) wire(c *Codec) Message {
	c.sender(&s.Sender)
	c.items(&s.Items)
	return result[Message](c, s)
}

// Probe tests whether datagrams arrive. It is sent twice: over TCP without padding, and as a datagram with padding.
type Probe struct {
	Sender  Sender
	Padding []byte
}

func (Probe) kind() (number, fields int) { return 5, 3 }

func (p Probe) wire(c *Codec) Message {
	c.sender(&p.Sender)
	c.Bytes(&p.Padding)
	return result[Message](c, p)
}
