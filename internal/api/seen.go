package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"klatch/internal/sessiondb"
)

// digests maps the names of the attributes that a client has read to hashes of their values. Clients carry it from a
// read to a save as the opaque field "seen", so that any node can apply session.conflict=strict.
type digests map[string]string

// digestOf returns the hash of an attribute, or "" if s does not have it.
func digestOf(s *sessiondb.Session, name string) string {
	v, ok := s.Peek(name)
	if !ok {
		return ""
	}
	sum := sha256.Sum256(v.Data)
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// update sets the digests of the named attributes to those in s.
func (d digests) update(s *sessiondb.Session, names []string) {
	for _, name := range names {
		d[name] = digestOf(s, name)
	}
}

// checkSeen returns a ConflictError if s differs from ch.Seen in an attribute that ch writes.
func (ch *change) checkSeen(s *sessiondb.Session) error {
	names := ch.names()
	if ch.Clear {
		names = slices.AppendSeq(s.Keys(), maps.Keys(ch.Seen))
	}
	for _, name := range names {
		if ch.Seen[name] != digestOf(s, name) {
			return &sessiondb.ConflictError{Current: s.Version(), Attribute: name}
		}
	}
	return nil
}

// String returns the value of the field "seen".
func (d digests) String() string {
	text, _ := json.Marshal(d) // never fails for strings
	return base64.RawURLEncoding.EncodeToString(text)
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *digests) UnmarshalText(encoded []byte) error {
	text, err := base64.RawURLEncoding.AppendDecode(nil, encoded)
	if err != nil || countItems(text, 1) > maxItems || json.Unmarshal(text, (*map[string]string)(d)) != nil {
		return errors.New(`field "seen" must be the one from an earlier response`)
	}
	return nil
}
