package httpcache

import (
	"strconv"
	"time"
)

// Forward is the reason a request was forwarded to the origin (RFC 9211, section 2.2).
type Forward string

// Forward reasons defined by RFC 9211.
const (
	Bypass   Forward = "bypass"    // the cache is not used for this request
	Method   Forward = "method"    // the method is not cacheable
	URIMiss  Forward = "uri-miss"  // nothing is stored for the URL
	VaryMiss Forward = "vary-miss" // no stored variant matches the request
	Miss     Forward = "miss"      // no stored response can be used
	Request  Forward = "request"   // required by a request directive such as no-cache
	Stale    Forward = "stale"     // the stored response is stale
	Partial  Forward = "partial"   // only part of the response is stored
)

// Status describes how this cache handled a request, for the Cache-Status field (RFC 9211).
type Status struct {
	// Cache is the name of this cache.
	Cache string
	// Forward is the reason the request was forwarded. It is empty for a hit.
	Forward Forward
	// Stored is true if the origin's response was stored. Collapsed is true if the request shared another request's
	// fetch.
	Stored, Collapsed bool
	// TTL is the remaining freshness lifetime. It is emitted only if HasTTL is true.
	TTL    time.Duration
	HasTTL bool
	// Detail is optional additional information.
	Detail string
}

// String formats s as a Cache-Status list member. Append it after any existing members, which come from caches closer
// to the origin.
func (s Status) String() string {
	b := make([]byte, 0, 96)
	b = appendName(b, s.Cache)
	if s.Forward == "" {
		b = append(b, "; hit"...)
	} else {
		b = append(append(b, "; fwd="...), s.Forward...)
	}
	if s.HasTTL {
		b = strconv.AppendInt(append(b, "; ttl="...), int64(s.TTL/time.Second), 10)
	}
	if s.Stored {
		b = append(b, "; stored"...)
	}
	if s.Collapsed {
		b = append(b, "; collapsed"...)
	}
	if s.Detail != "" {
		b = appendName(append(b, "; detail="...), s.Detail)
	}
	return string(b)
}

// appendName appends text as a token if possible, and as a quoted string otherwise (RFC 9651, sections 3.3.3 and
// 3.3.4).
func appendName(b []byte, text string) []byte {
	if text == "" {
		return append(b, `""`...)
	}
	for i, c := range text {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !letter && (i == 0 || !('0' <= c && c <= '9') && c != '-' && c != '.' && c != '_') {
			return appendString(b, text)
		}
	}
	return append(b, text...)
}

// appendString appends text as a quoted string, replacing bytes outside printable ASCII with '?'.
func appendString(b []byte, text string) []byte {
	b = append(b, '"')
	for _, c := range []byte(text) {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ' || c > '~':
			b = append(b, '?')
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}
