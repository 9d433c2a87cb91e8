package secret

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
)

// Secret is a cluster secret. It is safe to print: only Encode reveals its value.
type Secret struct{ bytes [size]byte }

const size = 32

// ErrInvalid is returned for a malformed secret.
var ErrInvalid = errors.New("it is not base64 of 32 bytes (make a secret with: head -c 32 /dev/urandom | base64)")

// New returns a new random secret.
func New() (s Secret) {
	rand.Read(s.bytes[:])
	return s
}

// Parse is the inverse of Encode. Its error, ErrInvalid, does not include the input.
func Parse(text string) (s Secret, err error) {
	bytes, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(bytes) != size {
		return s, ErrInvalid
	}
	copy(s.bytes[:], bytes)
	return s, nil
}

// Encode returns the secret as it is written in the secret file.
func (s Secret) Encode() string { return base64.StdEncoding.EncodeToString(s.bytes[:]) }

// Fingerprint identifies the secret without revealing it.
func (s Secret) Fingerprint() string { return hex.EncodeToString(s.derive("fingerprint", 8)) }

// GossipKey returns the AES-256 key for gossip.
func (s Secret) GossipKey() []byte { return s.derive("gossip", 32) }

// StoreKey returns the 256-bit key for encryption at rest.
func (s Secret) StoreKey() []byte { return s.derive("store", 32) }

func (s Secret) derive(label string, length int) []byte {
	key, err := hkdf.Key(sha256.New, s.bytes[:], nil, "klatch "+label, length)
	if err != nil {
		panic(err) // HKDF fails only for invalid lengths
	}
	return key
}

// String implements fmt.Stringer.
func (s Secret) String() string { return "secret " + s.Fingerprint() }

// Format implements fmt.Formatter, so that no verb prints the secret.
func (s Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, s.String()) }

// GossipKeys returns the gossip keys of the secrets, in the same order.
func GossipKeys(secrets []Secret) [][]byte {
	keys := make([][]byte, 0, len(secrets))
	for _, s := range secrets {
		keys = append(keys, s.GossipKey())
	}
	return keys
}

// Fingerprints returns the fingerprints of the secrets, in the same order.
func Fingerprints(secrets []Secret) []string {
	named := make([]string, 0, len(secrets))
	for _, s := range secrets {
		named = append(named, s.Fingerprint())
	}
	return named
}
