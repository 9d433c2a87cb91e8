package events

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"

	"klatch/proto"
)

// position has the number of the last event of each origin. The key is the boot of the origin.
type position map[uint64]uint64

// feed is the key for the change feed of the database behind the caching proxy. No node has the boot 0. The value is the version
// of the last event of the feed, not its number. A node that takes over the feed repeats some events with the same versions, so
// followers can ignore them.
const feed = 0

// has reports whether the position includes the event e of this boot.
func (p position) has(incarnation uint64, e proto.Event) bool {
	return e.Number <= p[incarnation] || e.OfFeed() && uint64(e.Version) <= p[feed]
}

// reach moves the position forward to the event e of this boot.
func (p position) reach(incarnation uint64, e proto.Event) {
	p[incarnation] = max(p[incarnation], e.Number)
	if e.OfFeed() {
		p[feed] = max(p[feed], uint64(e.Version))
	}
}

// maxPosition is the maximum number of origins in an id that a client sends.
const maxPosition = 4096

// String returns the position as the id of an event: boots and numbers, in base64url.
func (p position) String() string {
	var b []byte
	for _, incarnation := range slices.Sorted(maps.Keys(p)) {
		b = binary.BigEndian.AppendUint64(b, incarnation)
		b = binary.AppendUvarint(b, p[incarnation])
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// parsePosition reads the id of an event. It reports false if the id is not valid.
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
