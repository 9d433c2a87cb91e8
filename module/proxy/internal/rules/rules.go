// Package rules parses and evaluates the rules with which an operator corrects how the proxy caches a site. It does no
// I/O. The format is described in docs/modules/http-cache.md#rules.
//
// [Parse] compiles a [List]. For each request, [List.Match] returns the [Effect] of all the rules that match it. The
// proxy applies that in three steps: [Effect.Filter] before the cache lookup, [Effect.Forward] on the request to the
// origin, and [Effect.Respond] on the origin's response, before it is stored.
package rules

import (
	"bytes"
	"encoding/json"
	"time"

	"klatch/module/proxy/internal/origins"
)

const (
	// MaxRules limits the rules of a list, including those of its presets.
	MaxRules = 256
	// MaxBytes limits the size of a list, both as given and in canonical form.
	MaxBytes = 64 << 10

	maxValues     = 128  // in one field
	maxValueBytes = 1024 // of one value
	maxNameBytes  = 128  // of a rule, a tag or a header
)

// List is an ordered list of rules. It is safe for concurrent use. A nil *List is empty.
type List struct {
	text  string  // canonical JSON
	rules []*rule // with presets expanded
	matcher
}

// String returns the list as canonical JSON, which [Parse] accepts. Presets are not expanded.
func (l *List) String() string {
	if l == nil {
		return "[]"
	}
	return l.text
}

// rule is one item of a list. The JSON tags define the canonical form.
type rule struct {
	Preset string     `json:"preset,omitzero"`
	Name   string     `json:"name,omitzero"`
	Match  conditions `json:"match,omitzero"`  // all must hold
	Unless conditions `json:"unless,omitzero"` // none may hold
	actions

	label  string // identifies the rule to the operator
	digest []byte // see storageDigest
}

// conditions holds the patterns of each condition. A condition holds if any of its patterns matches.
type conditions struct {
	Host   []string `json:"host,omitzero"`
	Path   []string `json:"path,omitzero"`
	Query  []string `json:"query,omitzero"`
	Method []string `json:"method,omitzero"`
	Cookie []string `json:"cookie,omitzero"`
	Header []string `json:"header,omitzero"`

	Status         []string `json:"status,omitzero"`
	Type           []string `json:"type,omitzero"`
	ResponseHeader []string `json:"response-header,omitzero"`
}

func (c *conditions) onResponse() bool {
	return c.Status != nil || c.Type != nil || c.ResponseHeader != nil
}

// onResponse reports whether r can be evaluated only once the response has arrived.
func (r *rule) onResponse() bool { return r.Match.onResponse() || r.Unless.onResponse() }

// actions holds what a rule does. Nil means unspecified.
type actions struct {
	Bypass *bool `json:"bypass,omitzero"`
	requestActions

	TTL                   *duration         `json:"ttl,omitzero"`
	DefaultTTL            *duration         `json:"default-ttl,omitzero"`
	MaxTTL                *duration         `json:"max-ttl,omitzero"`
	StaleWhileRevalidate  *duration         `json:"stale-while-revalidate,omitzero"`
	StaleIfError          *duration         `json:"stale-if-error,omitzero"`
	Vary                  []string          `json:"vary,omitzero"`
	Tags                  []string          `json:"tags,omitzero"`
	SetResponseHeaders    map[string]string `json:"set-response-headers,omitzero"`
	RemoveResponseHeaders []string          `json:"remove-response-headers,omitzero"`
	Invalidate            *bool             `json:"invalidate,omitzero"`
	PurgeTags             []string          `json:"purge-tags,omitzero"`
}

// requestActions are the actions that take effect before there is a response.
type requestActions struct {
	IgnoreQuery          []string          `json:"ignore-query,omitzero"`
	KeepQuery            []string          `json:"keep-query,omitzero"`
	IgnoreCookies        []string          `json:"ignore-cookies,omitzero"`
	KeepCookies          []string          `json:"keep-cookies,omitzero"`
	KeyCookies           []string          `json:"key-cookies,omitzero"`
	IgnoreNoCache        *bool             `json:"ignore-no-cache,omitzero"`
	SetRequestHeaders    map[string]string `json:"set-request-headers,omitzero"`
	RemoveRequestHeaders []string          `json:"remove-request-headers,omitzero"`
	Origin               []string          `json:"origin,omitzero"`

	origins *origins.List // parsed from Origin
}

// duration is a duration that remembers how it was written.
type duration struct {
	value time.Duration
	text  string
}

// MarshalText implements [encoding.TextMarshaler].
func (d *duration) MarshalText() ([]byte, error) { return []byte(d.text), nil }

// encode returns the compact JSON form of a value of this package.
func encode(value any) string {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // cannot fail for these types
	return string(bytes.TrimSpace(b.Bytes()))
}
