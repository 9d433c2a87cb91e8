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

// Kind is the type of a record. In the key it is one letter.
type Kind byte

// The kinds of record.
const (
	KindSession   Kind = 's'
	KindDocument  Kind = 'd'
	KindTenant    Kind = 't'
	KindUser      Kind = 'p' // called a principal in the HTTP API and in metrics
	KindPurges    Kind = 'x'
	KindValue     Kind = 'c' // a value of the Redis protocol
	KindNode      Kind = 'n'
	KindOrigin    Kind = 'o' // changes in the database behind the caching proxy
	KindOperation Kind = 'i' // an operation that must be applied only once
	KindDamaged   Kind = 'z' // the bytes of a record of another kind that cannot be read
	KindCommit    Kind = 'w' // a transaction in a store that has none of its own
)

var kindNames = map[Kind]string{
	KindSession: "session", KindDocument: "document", KindTenant: "tenant", KindUser: "principal",
	KindPurges: "stamps", KindValue: "value", KindNode: "node", KindOrigin: "origin", KindOperation: "operation", KindDamaged: "damaged",
	KindCommit: "commit",
}

// String returns the name of the kind, as metrics show it.
func (k Kind) String() string {
	if name, ok := kindNames[k]; ok {
		return name
	}
	return "unknown"
}

const (
	// MaxKeyBytes is the largest size of an encoded key. Couchbase does not allow longer keys.
	MaxKeyBytes = 250
	// MaxTenantBytes is the largest size of the first part of a key. This part is the tenant's name, of up to 63 bytes, and
	// a suffix. See [Tenant.Space].
	MaxTenantBytes = 80

	// hashMark is the first character of an id that is a hash of the original id. No other id begins with this character.
	hashMark = '#'
)

// Key names one record. Its encoded form is tenant/kind/id, with at most [MaxKeyBytes]. Keys can be compared with ==. NewKey
// does not allocate if the id is short.
type Key struct {
	Tenant string
	Kind   Kind
	ID     string // as in the encoded form, so it may be a hash
}

// NewKey returns the key for an id. If the id is too long, is not UTF-8 or begins with '#', the key has a hash instead: '#'
// and the SHA-256 of the id in base64url. The record still has the original id.
func NewKey(tenant string, kind Kind, id string) Key {
	tooLong := len(tenant)+len("/k/")+len(id) > MaxKeyBytes
	if tooLong || (id != "" && id[0] == hashMark) || !utf8.ValidString(id) {
		sum := sha256.Sum256([]byte(id))
		id = string(hashMark) + base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return Key{Tenant: tenant, Kind: kind, ID: id}
}

// Wire returns the encoded form, as the store and the messages use it.
func (k Key) Wire() string {
	return string(append(k.AppendPrefix(make([]byte, 0, MaxKeyBytes)), k.ID...))
}

// String returns a form for logs and errors. For a session it shows the id, so that an operator can look it up. For other
// records it shows only a hash of the id, because clients choose these ids and may use a secret.
func (k Key) String() string {
	if k.Kind == KindSession {
		return k.Wire()
	}
	return string(append(k.AppendPrefix(nil), shortHash(k.ID)...))
}

// shortHash returns the first eight hexadecimal digits of the id's SHA-256. Logs show them instead of the id.
func shortHash(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:4])
}

// AppendPrefix appends "tenant/kind/" to dst. The keys of all records of this tenant and kind begin with this prefix.
func (k Key) AppendPrefix(dst []byte) []byte {
	dst = append(dst, k.Tenant...)
	return append(dst, '/', byte(k.Kind), '/')
}

// ParseKey reads the encoded form. The strings in the result share memory with s.
func ParseKey(s string) (Key, error) {
	tenant, rest, ok := strings.Cut(s, "/")
	if !ok || tenant == "" || len(s) > MaxKeyBytes || len(tenant) > MaxTenantBytes || len(rest) < 3 || rest[1] != '/' {
		return Key{}, fmt.Errorf("%w: key %.64q is not tenant/kind/id of at most %d bytes", ErrCorrupt, s, MaxKeyBytes)
	}
	return Key{Tenant: tenant, Kind: Kind(rest[0]), ID: rest[2:]}, nil
}
