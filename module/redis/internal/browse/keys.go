package browse

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"klatch/internal/record/pager"
	"klatch/internal/secret"
	"klatch/module/redis/internal/keyspace"
)

// Key describes a Redis key.
type Key struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"` // masked
	Database int       `json:"database"`
	Type     string    `json:"type"`
	Bytes    uint64    `json:"bytes"`
	Expires  time.Time `json:"expires,omitzero"`
}

// Label identifies the key in the audit log.
func (k Key) Label() string { return fmt.Sprintf("%s in database %d", k.Name, k.Database) }

// KeyFilter selects Redis keys. Its fields are query parameters, and may be empty.
type KeyFilter struct{ Prefix, Type, Database string }

// Keys returns a page of a tenant's Redis keys. Its cursor is valid until the cluster secret is removed.
func (b *Browser) Keys(
	ctx context.Context, values *keyspace.Manager, filter KeyFilter, paging pager.Paging,
) (page pager.Page[Key], err error) {
	f := keyspace.Filter{Prefix: filter.Prefix, Type: filter.Type}
	if f.Type != "" && !keyspace.IsType(f.Type) {
		return page, fmt.Errorf("%w: the type must be string, hash, list, set or zset", ErrInvalidFilter)
	}
	if filter.Database != "" {
		database, err := strconv.Atoi(filter.Database)
		if err != nil || database < 0 || database >= keyspace.MaxDatabases {
			return page, fmt.Errorf("%w: the database must be 0 to %d", ErrInvalidFilter, keyspace.MaxDatabases-1)
		}
		f.Databases = []int{database}
	}
	if paging.Cursor != "" {
		var ok bool
		if paging.Cursor, ok = b.unseal(paging.Cursor, "cursor "+values.Space()); !ok {
			return page, fmt.Errorf("%w: unknown cursor: start again without it", pager.ErrInvalidPaging)
		}
	}
	found, err := values.Browse(ctx, f, paging)
	if found.Next != "" {
		page.Next = b.seal(found.Next, "cursor "+values.Space())
	}
	for _, s := range found.Items {
		page.Items = append(page.Items, b.describe(s))
	}
	return page, err
}

// KeyContents is a Redis key with some of its elements.
type KeyContents struct {
	Key
	Length int     `json:"length"` // number of all elements; 1 for a string
	Values []Value `json:"values,omitempty"`
}

// Key returns a Redis key and up to limit of its elements, from a rank on. See [keyspace.Manager.Read].
func (b *Browser) Key(ctx context.Context, values *keyspace.Manager, id string, from, limit int) (KeyContents, error) {
	found, err := values.Read(ctx, b.recordID(id), from, limit)
	if err != nil {
		return KeyContents{}, err
	}
	key := KeyContents{Key: b.describe(found.Summary), Length: found.Length}
	for _, e := range found.Elements {
		key.Values = append(key.Values, newValue(string(e.Label), e.Data))
	}
	return key, nil
}

// DeleteKey deletes a Redis key.
func (b *Browser) DeleteKey(ctx context.Context, values *keyspace.Manager, id string) error {
	return values.Delete(ctx, b.recordID(id))
}

// sealedID begins the ID of a key whose record ID is encrypted, because it contains a secret, as for "<cookie>:lock".
const sealedID = "~"

func (b *Browser) describe(s keyspace.Summary) Key {
	id := base64.RawURLEncoding.EncodeToString([]byte(s.ID))
	if s.SecretID {
		id = sealedID + b.seal(s.ID, "id")
	}
	return Key{id, s.Name, s.Database, s.Type, uint64(s.Bytes), s.Expires.UTC()}
}

// recordID returns the record ID in a key's ID, or "" if there is none.
func (b *Browser) recordID(id string) string {
	if sealed, ok := strings.CutPrefix(id, sealedID); ok {
		id, _ = b.unseal(sealed, "id")
		return id
	}
	if plain, err := base64.RawURLEncoding.DecodeString(id); err == nil {
		return string(plain)
	}
	return ""
}

// seal encrypts and authenticates text. Every cursor is sealed, since forged ones would allow a binary search for the
// secret in a record ID.
func (b *Browser) seal(text, purpose string) string {
	return base64.RawURLEncoding.EncodeToString(aead(b.Secrets()[0]).Seal(nil, nil, []byte(text), []byte(purpose)))
}

func (b *Browser) unseal(sealed, purpose string) (text string, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(sealed)
	if err != nil {
		return "", false
	}
	for _, s := range b.Secrets() {
		if plain, err := aead(s).Open(nil, nil, raw, []byte(purpose)); err == nil {
			return string(plain), true
		}
	}
	return "", false
}

func aead(s secret.Secret) cipher.AEAD {
	block, _ := aes.NewCipher(s.HandleKey())      // fails only for a wrong key size
	gcm, _ := cipher.NewGCMWithRandomNonce(block) // fails only for other ciphers
	return gcm
}
