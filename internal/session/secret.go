package session

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"strconv"
)

// Secret gives access to a session. Only the client has it, in its cookie. The store, logs and URLs have the id of the session
// instead, which gives no access. A Secret prints masked, so that it does not get into a log by mistake. Convert it to a string
// to see it.
type Secret string

const (
	idBytes = 20 // the length of ids and secrets: 160 bits
	idChars = 27 // the length of ids and secrets as base64url text
)

// newSecret returns a random secret.
func newSecret(random io.Reader) (Secret, error) {
	var raw [idBytes]byte
	if _, err := io.ReadFull(random, raw[:]); err != nil {
		return "", fmt.Errorf("making the secret of a session: %w", err)
	}
	return Secret(base64.RawURLEncoding.EncodeToString(raw[:])), nil
}

// ID returns the id of the session: the first 160 bits of the SHA-256 of the secret, in base64url.
func (s Secret) ID() string {
	sum := sha256.Sum256([]byte(s))
	var id [idChars]byte
	base64.RawURLEncoding.Encode(id[:], sum[:idBytes])
	return string(id[:])
}

// String returns "(secret)".
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return "(secret)"
}

// GoString masks the secret in %#v.
func (s Secret) GoString() string { return strconv.Quote(s.String()) }

// MarshalText masks the secret in JSON.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// ValidID reports whether s has the form of a session id. Secrets have the same form.
func ValidID(s string) bool {
	if len(s) != idChars {
		return false
	}
	for i := range len(s) {
		if !idLetter[s[i]] {
			return false
		}
	}
	return true
}

// idLetter is the alphabet of base64url. It is a table for speed, because every load of a session checks 27 letters.
var idLetter = func() (table [256]bool) {
	for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") {
		table[c] = true
	}
	return table
}()
