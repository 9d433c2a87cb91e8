// Package encryption encrypts record values at rest.
//
// An encrypted value consists of a marker, a key ID, a random nonce, and the XChaCha20-Poly1305 ciphertext
// (draft-irtf-cfrg-xchacha). AES-GCM allows only 2³² random nonces per key, which a busy cluster would exhaust within
// days. The record key is authenticated as associated data, so a value cannot be moved to another record.
//
// The key "none" stands for plaintext, which makes enabling or disabling encryption an ordinary key rotation.
package encryption

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"

	"klatch/internal/secret"
	"klatch/proto"
	"klatch/store"
)

// ErrNoKey is returned if a record needs a key that is not in the key file.
var ErrNoKey = errors.New("a key of the store is missing")

const (
	none = "none"
	// marker looks like the start of a record with a very high schema number, so that a reader that does not decrypt
	// refuses the record instead of replacing it as corrupt.
	marker      = "\x91\xceenc1"
	idBytes     = 8
	nonceAt     = len(marker) + idBytes
	headerBytes = nonceAt + chacha20poly1305.NonceSizeX
)

// Keys holds the keys from a key file. The first is the primary key, which encrypts; any of them can decrypt. Keys is
// safe for concurrent use.
type Keys []key

type key struct {
	id   string
	aead cipher.AEAD // nil for none
}

// Off returns the keys of a node without a key file.
func Off() Keys { return Keys{{id: none}} }

// Parse parses a key file. Each line holds 32 base64-encoded bytes or the word none. # starts a comment.
func Parse(text []byte) (Keys, error) {
	var keys Keys
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		switch line {
		case "":
		case none:
			keys = append(keys, Off()...)
		default:
			s, err := secret.Parse(line)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
			aead, err := chacha20poly1305.NewX(s.StoreKey())
			if err != nil {
				return nil, err
			}
			keys = append(keys, key{s.Fingerprint()[:idBytes], aead})
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("the file has no key (make one with: head -c 32 /dev/urandom | base64)")
	}
	return keys, nil
}

// Encrypt returns the stored form of a value.
func (k Keys) Encrypt(record proto.Key, value []byte) []byte {
	if exempt(record) {
		return value
	}
	return k.Seal(record, value)
}

// Seal is like Encrypt for a confidential field of a node record, which as a whole is not encrypted.
func (k Keys) Seal(record proto.Key, value []byte) []byte {
	first := k[0]
	if first.aead == nil {
		return value
	}
	header := make([]byte, headerBytes, headerBytes+len(value)+first.aead.Overhead())
	copy(header, marker+first.id)
	rand.Read(header[nonceAt:])
	return first.aead.Seal(header, header[nonceAt:], value, []byte(record.Wire()))
}

// Decrypt is the inverse of Encrypt. It returns [ErrNoKey] for an unknown key, and store.ErrCorrupt for a value that
// was modified or belongs to another record.
func (k Keys) Decrypt(record proto.Key, stored []byte) ([]byte, error) {
	if exempt(record) {
		return stored, nil
	}
	return k.Open(record, stored)
}

// Open is the inverse of Seal, with the errors of Decrypt.
func (k Keys) Open(record proto.Key, stored []byte) ([]byte, error) {
	if Encrypted(stored) && len(stored) < headerBytes {
		return nil, fmt.Errorf("%w: it is truncated", store.ErrCorrupt)
	}
	found, err := k.find(keyID(stored))
	if err != nil {
		return nil, err
	}
	if found.aead == nil {
		return stored, nil
	}
	value, err := found.aead.Open(nil, stored[nonceAt:headerBytes], stored[headerBytes:], []byte(record.Wire()))
	if err != nil {
		return nil, fmt.Errorf("%w: it cannot be decrypted", store.ErrCorrupt)
	}
	return value, nil
}

// Current reports whether a stored value uses the primary key.
func (k Keys) Current(record proto.Key, stored []byte) bool {
	return exempt(record) || keyID(stored) == k[0].id
}

// IDs returns the IDs of the keys, primary first. They are not secret.
func (k Keys) IDs() (ids []string) {
	for _, known := range k {
		ids = append(ids, known.id)
	}
	return ids
}

// Require returns [ErrNoKey] unless k has the keys with these IDs.
func (k Keys) Require(ids []string) error {
	for _, id := range ids {
		if _, err := k.find(id); err != nil {
			return err
		}
	}
	return nil
}

func (k Keys) find(id string) (key, error) {
	switch i := slices.IndexFunc(k, func(known key) bool { return known.id == id }); {
	case i >= 0:
		return k[i], nil
	case id == none:
		return key{}, fmt.Errorf("%w: some records are not encrypted. Keep a line with the word none in "+
			"--store.key-file until klatch store encrypt has run", ErrNoKey)
	default:
		return key{}, fmt.Errorf("%w: some records are encrypted with the key %q. Set --store.key-file to a file that "+
			"has this key", ErrNoKey, id)
	}
}

// Encrypted reports whether a stored value begins with the encryption marker.
func Encrypted(stored []byte) bool { return bytes.HasPrefix(stored, []byte(marker)) }

func keyID(stored []byte) string {
	if len(stored) < headerBytes || !Encrypted(stored) {
		return none
	}
	return string(stored[len(marker):nonceAt])
}

// exempt reports whether a record is never encrypted. Node records contain no user data, and CLI commands read them
// without keys. The cluster secrets and the saved values of the application caches are the exceptions.
func exempt(record proto.Key) bool {
	return record.Kind == proto.KindNode && record != proto.SecretsKey(record.Tenant) && !record.IsSavedCache()
}
