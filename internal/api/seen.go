package api

import (
	"encoding/base64"
	"encoding/json"
	"errors"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
)

// digests is the opaque field "seen", which clients carry from a read to a save.
type digests rules.Digests

// update sets the digests of the named attributes to those in s.
func (d digests) update(s *sessiondb.Session, names []string) {
	for _, name := range names {
		d[name] = rules.DigestOf(s.Peek(name))
	}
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
