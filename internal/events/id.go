package events

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"

	"klatch/proto"
)

// position maps each sender's incarnation to the number of its last event.
type position map[uint64]uint64

// feed is the position key for the origin database's change feed; no node has incarnation 0. Its value is a version,
// not an event number: a node that takes over the feed replays some events with their original versions, which lets
// subscribers skip them.
const feed = 0

// has reports whether p includes event e from the given incarnation.
func (p position) has(incarnation uint64, e proto.Event) bool {
	return e.Number <= p[incarnation] || e.OfFeed() && uint64(e.Version) <= p[feed]
}

// reach advances p to event e from the given incarnation.
func (p position) reach(incarnation uint64, e proto.Event) {
	p[incarnation] = max(p[incarnation], e.Number)
	if e.OfFeed() {
		p[feed] = max(p[feed], uint64(e.Version))
	}
}

// maxPosition caps the senders in a client-supplied event ID.
const maxPosition = 4096

// String encodes p as an event ID: incarnation and number pairs in base64url.
func (p position) String() string {
	var b []byte
	for _, incarnation := range slices.Sorted(maps.Keys(p)) {
		b = binary.BigEndian.AppendUint64(b, incarnation)
		b = binary.AppendUvarint(b, p[incarnation])
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// parsePosition decodes an event ID. It returns false if the ID is malformed.
func parsePosition(id string) (position, bool) {
	b, err := base64.RawURLEncoding.DecodeString(id)
	if err != nil {
		return nil, false
	}
	p := position{}
	for len(b) > 0 {
		if len(b) < 9 || len(p) == maxPosition {
			return nil, false
		}
		incarnation := binary.BigEndian.Uint64(b)
		number, n := binary.Uvarint(b[8:])
		if n <= 0 {
			return nil, false
		}
		p[incarnation] = number
		b = b[8+n:]
	}
	return p, true
}
