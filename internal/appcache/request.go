package appcache

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"klatch/internal/purge"
)

// The limits of a request.
const (
	MaxNameBytes = 128 // of an application or a cache
	// MaxKeys limits the keys of a get, a fill or a put, and the caches in a check's Hits.
	MaxKeys       = 500
	MaxTags       = 256           // of one value
	MaxValueBytes = 8<<20 + 1<<10 // 8 MiB, and room for a client's encoding and signature
	maxRead       = 1024          // of a put's Read
	// maxItemsBytes limits all values and tags of a request that has several items.
	maxItemsBytes = 960 << 10
	// MaxBodyBytes limits a request's JSON, in which the values are base64, and each item has some other fields.
	MaxBodyBytes = maxItemsBytes*4/3 + 96<<10
	// MaxLargeBodyBytes takes its place for a fill or a put, unless that shares a connection with other calls.
	MaxLargeBodyBytes = MaxValueBytes*4/3 + 96<<10
)

// ErrInvalid reports a malformed request, which has changed nothing.
var ErrInvalid = errors.New("invalid request")

// Name identifies a cache within a tenant.
type Name struct {
	Application string `json:"application"`
	Cache       string `json:"cache"`
}

// Scope returns the purge scope of all of the cache's values.
func (n Name) Scope() string { return n.scope("") }

// TagScope returns the purge scope of the values with a tag.
func (n Name) TagScope(tag string) string { return n.scope("t" + tag) }

// KeyScope returns the scope of a key, given the text that a client has made of it.
func (n Name) KeyScope(text string) string { return n.scope("k" + text) }

// scopeLength is that of 16 bytes in base64.
const scopeLength = 22

// scope hashes as the clients do; see docs/contributing/cache-protocol.md#scopes.
func (n Name) scope(subject string) string {
	sum := sha256.Sum256([]byte(n.Application + "\x00" + n.Cache + "\x00" + subject))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:scopeLength]
}

// Validate returns [ErrInvalid] unless both names are printable text of 1 to MaxNameBytes.
func (n Name) Validate() error {
	if err := validateName("application", n.Application); err != nil {
		return err
	}
	return validateName("cache", n.Cache)
}

func validateName(field, name string) error {
	printable := utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
	if !printable || name == "" || len(name) > MaxNameBytes {
		return fmt.Errorf("%w: %s must be a name of 1 to %d bytes, without control characters",
			ErrInvalid, field, MaxNameBytes)
	}
	return nil
}

func validateScopes(field string, scopes []string, least, most int) error {
	if len(scopes) < least || len(scopes) > most {
		return fmt.Errorf("%w: %s has %d elements, but must have %d to %d", ErrInvalid, field, len(scopes), least, most)
	}
	for _, scope := range scopes {
		if len(scope) != scopeLength || strings.ContainsFunc(scope, isNotBase64) {
			return fmt.Errorf("%w: %s: %.32q is not a scope, which has %d characters of base64url",
				ErrInvalid, field, scope, scopeLength)
		}
	}
	return nil
}

func isNotBase64(r rune) bool {
	return r > unicode.MaxASCII || !(unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_')
}

func (r CheckRequest) validate() error {
	if len(r.Hits) > MaxKeys {
		return fmt.Errorf("%w: hits has more than %d caches", ErrInvalid, MaxKeys)
	}
	for cache := range r.Hits {
		if err := validateName("each cache in hits", cache); err != nil {
			return err
		}
	}
	return validateName("application", r.Application)
}

// InvalidateRequest purges keys, tags or whole caches.
type InvalidateRequest struct {
	Scopes []string `json:"scopes"`
	// Caches has the scope of each cache that Scopes belong to. Clients of release 0.4 send it, and it has no effect.
	Caches []string `json:"caches"`
	// Repeats is Set or Delete if the call stands in for such a write that has failed, and Position is then the
	// client's from before that delete. The call spares the locks and counters that the write has no claim to.
	Repeats Op `json:"repeats"`
	Position
}

func (r InvalidateRequest) validate() error {
	if r.Repeats != "" && r.Repeats != Set && r.Repeats != Delete {
		return fmt.Errorf("%w: repeats must be set or delete", ErrInvalid)
	}
	return validateScopes("scopes", r.Scopes, 1, purge.MaxScopes)
}

// Header is the common part of a get, a fill and a put.
type Header struct {
	Name
	Position // the client's latest
	// Since is the epoch of the web request's first check. A load may use any value that the request has read, so its
	// result is no newer than that. If Since is nil, the client has no such epoch, and cannot fill.
	Since *uint64 `json:"since"`
}

func (h Header) validate() error {
	if h.Since != nil && *h.Since > h.Epoch {
		return fmt.Errorf("%w: since must not be above epoch", ErrInvalid)
	}
	return h.Validate()
}

// GetRequest reads values.
type GetRequest struct {
	Header
	Keys []string `json:"keys"` // their scopes
	// Wait lets the reply wait for up to a second, if other clients are loading all of the keys.
	Wait bool `json:"wait"`
	// Version must be 2, which says that the client understands [Item.Integer] and [Item.Private].
	Version int `json:"version"`
	// MaxBytes, if set, omits each larger value.
	MaxBytes *int `json:"maxBytes"`
}

func (r GetRequest) validate() error {
	if err := validateScopes("keys", r.Keys, 1, MaxKeys); err != nil {
		return err
	}
	if r.Version != 2 {
		return fmt.Errorf("%w: version must be 2; upgrade a client from before release 0.4", ErrInvalid)
	}
	return r.Header.validate()
}

// Status is the outcome of a get for one key.
type Status string

// The outcomes.
const (
	Hit     Status = "hit"
	Load    Status = "load"    // the client must load the value, and then send a fill, even if the load fails
	Pending Status = "pending" // the client must repeat the request
	Omitted Status = "omitted" // a hit that has only Size and TTL, and does not count as a read
)

// Item is the reply to a get for one key.
type Item struct {
	Status Status `json:"status"`
	// Private forbids the client to keep the value of a hit, and to keep or fill the result of its own load.
	Private bool `json:"private,omitempty"`
	// Epoch is the leader's, and at least the client's. It is nil if the client's position is not the leader's.
	// Nodes that are apart have the epoch 0 until the tenant's first purge.
	Epoch *uint64 `json:"epoch,omitempty"`
	Size  int     `json:"size,omitempty"` // of an omitted value

	// Only a hit has these fields.
	Value   []byte   `json:"value,omitempty"`
	Length  int      `json:"length,omitempty" msgpack:"-"` // of a value that the API sends after the JSON
	Integer *int64   `json:"integer,omitempty"`            // in place of Value
	Tags    []string `json:"tags,omitempty"`               // their scopes
	TTL     int64    `json:"ttlMs,omitempty"`              // what is left of it, in milliseconds
}

// FillRequest reports the results of loads.
type FillRequest struct {
	Header
	Items []Fill `json:"items"`
}

// Fill is the result of the load of one key, or an item of a put. It has at most one of Value, Integer and Digest, and
// none if the load has failed.
type Fill struct {
	Key     string `json:"key"` // its scope
	Value   []byte `json:"value"`
	Length  int    `json:"length" msgpack:"-"` // of a value that the API receives after the JSON, and puts into Value
	Integer *int64 `json:"integer"`
	// Digest is the SHA-256 hash of a value that is too large to share. Other clients then do not wait for its loads.
	Digest []byte   `json:"digest"`
	Tags   []string `json:"tags"`  // their scopes
	TTL    int64    `json:"ttlMs"` // in milliseconds
	// Missed is the [Item.Epoch] of the miss that a put follows; see [PutRequest.Read].
	Missed *uint64 `json:"missed"`
}

// isShared reports whether f has a value that other clients can get.
func (f Fill) isShared() bool { return len(f.Value) > 0 || f.Integer != nil }

// hasResult reports whether the load has succeeded.
func (f Fill) hasResult() bool { return f.isShared() || len(f.Digest) > 0 }

// ttl returns f's TTL in milliseconds, up to Forever.
func (f Fill) ttl() int64 { return min(f.TTL, Forever.Milliseconds()) }

func (f Fill) validate() error {
	switch {
	case len(f.Value) > MaxValueBytes:
		return fmt.Errorf("%w: a value has more than %d bytes", ErrInvalid, MaxValueBytes)
	case len(f.Value) > 0 && f.Integer != nil:
		return fmt.Errorf("%w: an integer takes the place of the value", ErrInvalid)
	case len(f.Digest) > 0 && (len(f.Digest) != sha256.Size || f.isShared()):
		return fmt.Errorf("%w: a digest has %d bytes, and takes the place of the value", ErrInvalid, sha256.Size)
	case f.TTL < 0:
		return fmt.Errorf("%w: ttlMs must not be negative", ErrInvalid)
	}
	return validateScopes("tags", f.Tags, 0, MaxTags)
}

func (r FillRequest) validate() error {
	if slices.ContainsFunc(r.Items, func(f Fill) bool { return f.hasResult() && f.TTL == 0 }) {
		return fmt.Errorf("%w: a value or a digest needs a positive ttlMs", ErrInvalid)
	}
	return r.validateItems()
}

// validateItems checks what a fill has in common with all kinds of put.
func (r FillRequest) validateItems() error {
	if err := validateScopes("items", r.keys(), 1, MaxKeys); err != nil {
		return err
	}
	size := 0
	for _, f := range r.Items {
		if err := f.validate(); err != nil {
			return err
		}
		size += len(f.Value) + len(f.Tags)*scopeLength
	}
	if size > maxItemsBytes && len(r.Items) > 1 {
		return fmt.Errorf("%w: the values and tags have more than %d bytes; send them in several calls",
			ErrInvalid, maxItemsBytes)
	}
	return r.Header.validate()
}

func (r FillRequest) keys() []string {
	keys := make([]string, len(r.Items))
	for i, f := range r.Items {
		keys[i] = f.Key
	}
	return keys
}
