package proto

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"
)

// DefaultTenant is the tenant of requests that match no other tenant. It also holds the records of the cluster itself.
const DefaultTenant = "default"

const (
	// MaxKeyBytes is the maximum size of an encoded key. Couchbase allows 250, of which the collection takes 4.
	MaxKeyBytes = 246
	// MaxTenantBytes is the maximum size of a key's first segment: a tenant name of up to 63 bytes, plus a suffix. See
	// [Tenant.Space].
	MaxTenantBytes = 80

	// hashMark prefixes hashed IDs. No other ID starts with it.
	hashMark = '#'
)

// Key identifies a record. It is encoded as tenant/kind/id in at most [MaxKeyBytes]. Keys are comparable with ==, and
// NewKey does not allocate for short IDs.
type Key struct {
	Tenant string
	Kind   Kind
	ID     string // as encoded, so possibly hashed
}

// NewKey returns the key for id. An ID that is too long, is not valid UTF-8 or starts with '#' is replaced by '#' and
// its base64url SHA-256. The record keeps the original ID.
func NewKey(tenant string, kind Kind, id string) Key {
	tooLong := len(tenant)+len("/k/")+len(id) > MaxKeyBytes
	if tooLong || (id != "" && id[0] == hashMark) || !utf8.ValidString(id) {
		sum := sha256.Sum256([]byte(id))
		id = string(hashMark) + base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return Key{Tenant: tenant, Kind: kind, ID: id}
}

// Wire returns the encoding used in the store and in messages.
func (k Key) Wire() string {
	return string(append(k.AppendPrefix(make([]byte, 0, MaxKeyBytes)), k.ID...))
}

// String formats the key for logs and errors. Session IDs are shown so that operators can look them up. Other IDs are
// hashed, because clients choose them and they may be secret.
func (k Key) String() string {
	if k.Kind == KindSession {
		return k.Wire()
	}
	return string(append(k.AppendPrefix(nil), shortHash(k.ID)...))
}

// shortHash returns the first eight hex digits of id's SHA-256.
func shortHash(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:4])
}

// AppendPrefix appends "tenant/kind/", the prefix of all keys of that tenant and kind, to dst.
func (k Key) AppendPrefix(dst []byte) []byte {
	dst = append(dst, k.Tenant...)
	return append(dst, '/', byte(k.Kind), '/')
}

// ParseKey parses an encoded key. The result shares memory with s.
func ParseKey(s string) (Key, error) {
	tenant, rest, ok := strings.Cut(s, "/")
	if !ok || tenant == "" || len(s) > MaxKeyBytes || len(tenant) > MaxTenantBytes || len(rest) < 3 || rest[1] != '/' {
		return Key{}, fmt.Errorf("%w: key %.64q is not tenant/kind/id of at most %d bytes", ErrCorrupt, s, MaxKeyBytes)
	}
	return Key{Tenant: tenant, Kind: Kind(rest[0]), ID: rest[2:]}, nil
}
