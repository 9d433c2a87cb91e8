package rules

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"klatch/proto"
)

// An application makes several API calls for one web request, perhaps to different nodes. A proof carries what klatch
// knows about that request from one call to the next. Its form is ACCESS.ORIGIN, and either part may be empty.
//
// ACCESS is a hash of the request's access and the record's nonce. ORIGIN needs no signature: only the application sees
// it, and the application may log in whomever it likes.

// originBytes is the size of an encoded origin: five numbers and an ID. A later release may append to it.
const originBytes = 5*8 + idChars

// Proof returns the view's access and origin as text.
func (s *View) Proof() string {
	text := make([]byte, 0, 128) // stays on the stack
	if s.Access != MayRead {
		text = append(text, s.Access.proof(s.Record.Nonce)...)
	}
	o := s.Origin
	if o.ID == "" {
		return string(text)
	}
	raw := make([]byte, 0, originBytes)
	for _, n := range []uint64{o.request, o.user, o.userEpoch, uint64(o.tenantEpoch), uint64(o.unbound)} {
		raw = binary.BigEndian.AppendUint64(raw, n)
	}
	return string(base64.RawURLEncoding.AppendEncode(append(text, '.'), append(raw, o.ID...)))
}

// ParseOrigin returns the origin in a proof, or zero if there is none.
func ParseOrigin(proof string) origin {
	_, text, found := strings.Cut(proof, ".")
	if !found {
		return origin{}
	}
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(raw) < originBytes {
		return origin{}
	}
	number := func(i int) uint64 { return binary.BigEndian.Uint64(raw[8*i:]) }
	o := origin{
		request: number(0), user: number(1), userEpoch: number(2),
		tenantEpoch: proto.Version(number(3)), unbound: proto.Version(number(4)),
		ID: string(raw[originBytes-idChars : originBytes]),
	}
	if o.request <= otherRequests || !ValidID(o.ID) {
		return origin{}
	}
	return o
}

// SetOrigin sets the origin of a view that has just been loaded: that of the request's proof, or else its own session.
// random identifies the request in that case.
func (s *View) SetOrigin(proof string, random uint64) {
	s.Origin = ParseOrigin(proof)
	if s.Origin.ID == "" && !s.Hidden {
		s.Origin = originAt(s.Base.Value, requestID(random))
	}
}

func requestID(random uint64) uint64 { return max(random, otherRequests+1) }
