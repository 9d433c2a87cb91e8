package rules

import (
	"bytes"

	"klatch/proto"
)

// This file holds the rules for the size of a session. Its attributes have two limits: one as they are stored, and one
// as they are in memory and in a response.

const (
	// MaxSessionBytes is the highest value of both limits. With its headroom, it is proto.MaxExpandedBytes.
	MaxSessionBytes = 16 << 20
	// maxExpansion is the ratio of the limits. By default, any session then fits the buffers of the smallest node.
	maxExpansion = 4
)

// maxExpandedBytes returns the limit of a session's attributes before compression.
func (s *Settings) maxExpandedBytes() int { return min(maxExpansion*s.MaxBytes, MaxSessionBytes) }

// MaxChangeBytes returns the size limit of a request that changes a session. A login may repeat all of its attributes.
func (s *Settings) MaxChangeBytes() int {
	limit := s.maxExpandedBytes()
	return limit + headroom(limit)
}

// headroom returns by how much an essential write may exceed a limit.
func headroom(limit int) int { return max(limit/16, 2<<10) }

// fit compresses the attributes of next, which replace old, and returns ErrTooLarge if they have grown too much.
//
// A full session must not trap its visitor. So the writes of a login or logout are essential, although they add the
// user or a message. So is a write that removes data, since the rest may compress less well.
func (r Rules) fit(next *proto.Session, old proto.Attributes, essential bool) error {
	expanded := next.Attributes.ExpandedSize()
	essential = essential || expanded < old.ExpandedSize()
	if limit := r.Settings.maxExpandedBytes(); expanded > allowance(limit, old.ExpandedSize(), essential) {
		return tooLarge(next.Attributes, limit, "before compression")
	}
	next.Attributes = next.Attributes.CompressChanged(old)
	allowed := allowance(r.Settings.MaxBytes, old.StoredSize(), essential)
	// CompressChanged skips values that gain little. Before refusing the save, compress those too.
	if next.Attributes.StoredSize() > allowed {
		next.Attributes = next.Attributes.Compress()
	}
	if next.Attributes.StoredSize() > allowed {
		return tooLarge(next.Attributes, r.Settings.MaxBytes, "in the store")
	}
	return nil
}

// fitLogout makes room for a logout, which must not fail. If its changes do not fit, it removes the attributes that
// they alter. Their old values must not stay, since those may say that the user is logged in.
func (r Rules) fitLogout(next *proto.Session, old proto.Attributes) {
	if next.Attributes.Len() <= maxAttributes && r.fit(next, old, true) == nil {
		return
	}
	altered := map[string]bool{}
	for name := range old.Sizes() {
		altered[name] = true
	}
	for name := range next.Attributes.Sizes() {
		before, _ := old.Get(name)
		after, _ := next.Attributes.Get(name)
		altered[name] = before.Kind != after.Kind || !bytes.Equal(before.Data, after.Data)
	}
	next.Attributes = old.With(nil, altered)
}

// allowance returns the size to which a write may bring a session that has old bytes.
func allowance(limit, old int, essential bool) int {
	room := headroom(limit)
	switch {
	case !essential:
		return max(limit, old)
	case old <= limit+room:
		return limit + room
	default:
		// Only a lowered limit leads here. Each login may add to such a session: a fixed bound would lock out the
		// sessions that happen to be just below it.
		return min(old+room, proto.MaxExpandedBytes)
	}
}
