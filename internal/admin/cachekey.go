package admin

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"klatch/internal/appcache"
	"klatch/internal/http/problem"
	"klatch/internal/node"
)

// CacheKey names one key of an application's cache, as the application's code does.
type CacheKey struct {
	appcache.Name
	Key     string `json:"key"`
	Prefix  string `json:"prefix"`  // Django's KEY_PREFIX, or Keyv's namespace
	Version int    `json:"version"` // Django's; 1 if it is zero
}

// CacheScopes has the scopes that a [CacheKey] may stand for. Unlike the key, they may be part of a URL.
type CacheScopes struct {
	appcache.Name
	Scopes []string
}

// Scopes returns the key's scope in each kind of client, since nodes do not know which kind a cache has. It follows
// docs/contributing/cache-protocol.md#scopes.
func (k CacheKey) Scopes() CacheScopes {
	namespace := cmp.Or(k.Prefix, "keyv")
	texts := []string{
		fmt.Sprintf("%s:%d:%s", k.Prefix, cmp.Or(k.Version, 1), k.Key), // Django
		keyvText(k.Prefix, k.Key),                                      // Keyv 6
		keyvText(namespace, namespace+":"+k.Key),                       // Keyv 5
	}
	if k.Prefix == "" && k.Version == 0 {
		texts = append(texts, k.Key)
		if tuple := jsontext.Value(k.Key); tuple.Kind() == '[' && tuple.IsValid() {
			texts = append(texts, "\xff"+tupleText(tuple))
		}
	}
	all := CacheScopes{Name: k.Name}
	for _, text := range texts {
		all.Scopes = append(all.Scopes, k.KeyScope(text))
	}
	return all
}

func keyvText(namespace, key string) string { return "[" + quote(namespace) + "," + quote(key) + "]" }

// quote returns what JavaScript's JSON.stringify does.
func quote(text string) string {
	quoted, _ := jsontext.AppendQuote(nil, text) // it replaces invalid UTF-8, which no such key has
	return string(quoted)
}

// tupleText returns the text that the Python client makes of a tuple, or of one of its parts.
func tupleText(part jsontext.Value) string {
	var parts []jsontext.Value
	text := string(part)
	switch part.Kind() {
	case 'n':
		return text
	case '[':
		_ = json.Unmarshal(part, &parts) // it is valid
		texts := make([]string, len(parts))
		for i := range parts {
			texts[i] = tupleText(parts[i])
		}
		return "[" + strings.Join(texts, ", ") + "]"
	case '"':
		_ = json.Unmarshal(part, &text)
	case 't', 'f':
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	var ascii strings.Builder
	for _, unit := range utf16.Encode([]rune(quote(text))) {
		if unit < unicode.MaxASCII {
			ascii.WriteRune(rune(unit))
		} else {
			fmt.Fprintf(&ascii, `\u%04x`, unit)
		}
	}
	return ascii.String()
}

// CachedValue describes the value of a key at the nodes.
type CachedValue struct {
	Cached bool  `json:"cached"`
	Bytes  int   `json:"bytes,omitempty"` // as the client has encoded it
	TTL    int64 `json:"ttlMs,omitempty"` // what is left of it; zero if the value does not expire
}

// TimeLeft returns v.TTL, rounded up to seconds.
func (v CachedValue) TimeLeft() time.Duration { return time.Duration((v.TTL+999)/1000) * time.Second }

// InspectCached describes the value of a key. That does not count as a read.
func (s *Service) InspectCached(ctx context.Context, t *node.Tenant, key CacheScopes) (CachedValue, error) {
	if err := key.Validate(); err != nil {
		return CachedValue{}, problem.BadRequest("%v.", err)
	}
	if s.isUnknown(ctx, t, key.Name) {
		return CachedValue{}, unknownCache(t, key.Name, "")
	}
	req := appcache.GetRequest{Name: key.Name, Keys: key.Scopes, Version: 2, MaxBytes: new(0)}
	items, err := s.ApplicationCaches.Get(ctx, t.Space, req)
	for _, item := range items {
		if item.Status == appcache.Omitted && item.TTL > appcache.Forever.Milliseconds()/2 {
			return CachedValue{Cached: true, Bytes: item.Size}, nil
		} else if item.Status == appcache.Omitted {
			return CachedValue{Cached: true, Bytes: item.Size, TTL: item.TTL}, nil
		}
	}
	return CachedValue{}, CacheProblem(err)
}

// DeleteCached removes a key, also from all processes, and describes the value that the nodes had just before.
func (s *Service) DeleteCached(ctx context.Context, t *node.Tenant, key CacheScopes) (CachedValue, error) {
	value, err := s.InspectCached(ctx, t, key)
	if err != nil {
		return value, err
	}
	_, err = s.ApplicationCaches.Invalidate(ctx, t.Space, appcache.InvalidateRequest{Scopes: key.Scopes})
	return value, CacheProblem(err)
}
