package rules

import (
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"
)

// Secret is a session's credential. Only the client holds it, in its cookie; the store, logs and URLs use the session
// ID, which grants no access. A Secret is masked when printed to keep it out of logs. Convert it to a string to reveal
// it.
type Secret string

const (
	IDBytes = 20 // length of IDs and secrets (160 bits)
	idChars = 27 // their length in base64url
)

// ID returns the session ID: the first 160 bits of the secret's SHA-256 hash, in base64url.
func (s Secret) ID() string {
	sum := sha256.Sum256([]byte(s))
	var id [idChars]byte
	base64.RawURLEncoding.Encode(id[:], sum[:IDBytes])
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

// Valid reports whether s is well-formed. Frameworks supply secrets in hex, in base64url and as UUIDs.
func (s Secret) Valid() bool {
	const shortest, longest = 22, 128 // 22 characters hold 128 bits
	return len(s) >= shortest && len(s) <= longest && isBase64URL(string(s))
}

// weakMark starts a weak secret. No cookie and no header can contain it.
const weakMark = "\x00"

// Weak returns the counterpart of s in a namespace that no cookie reaches. It is for frameworks that sign their
// cookies, and therefore allow session IDs that can be guessed.
func (s Secret) Weak() Secret { return weakMark + s }

// Reveal returns the secret as the application has chosen it, without the mark of a weak one.
func (s Secret) Reveal() string { return strings.TrimPrefix(string(s), weakMark) }

// IsWeak reports whether s is a result of [Secret.Weak].
func (s Secret) IsWeak() bool { return strings.HasPrefix(string(s), weakMark) }

// ValidID reports whether s is a well-formed session ID.
func ValidID(s string) bool { return len(s) == idChars && isBase64URL(s) }

func isBase64URL(s string) bool {
	for i := range len(s) {
		if !idLetter[s[i]] {
			return false
		}
	}
	return true
}

// idLetter is a lookup table for the base64url alphabet. Every session load validates 27 characters, so speed matters.
var idLetter = func() (table [256]bool) {
	for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") {
		table[c] = true
	}
	return table
}()

// ShortIDChars is the length of a session ID in the console's lists. That is 72 random bits, so it is unique too.
const ShortIDChars = 12

// ParseShortID returns the start of a session ID that an operator has copied from the console, without its ellipsis.
func ParseShortID(text string) (prefix string, ok bool) {
	prefix = strings.TrimRight(text, ".…")
	return prefix, len(prefix) == ShortIDChars && isBase64URL(prefix)
}
