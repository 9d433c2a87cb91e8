package httpcache

import (
	"net/http"
	"strings"
	"time"
)

// unmodified reports whether the request's preconditions call for a 304 (RFC 9110, section 13.2.2; RFC 9111, section
// 4.3.2). If-None-Match takes precedence over If-Modified-Since. Caches ignore If-Match and If-Unmodified-Since.
func (r *Response) unmodified(request http.Header) bool {
	if lines := request["If-None-Match"]; len(lines) > 0 {
		return r.etag != "" && hasTag(lines, r.etag) || trim(lines[0]) == "*"
	}
	lines := request["If-Modified-Since"]
	if len(lines) != 1 { // several dates must be ignored (RFC 9110, section 13.1.3)
		return false
	}
	since := parseDate(lines)
	changed := r.modified
	if changed.IsZero() {
		changed = r.date
	}
	return !since.IsZero() && !changed.After(since)
}

// hasTag reports whether a list of entity tags contains etag, using weak comparison (RFC 9110, section 8.8.3.2).
func hasTag(lines []string, etag string) bool {
	etag = withoutWeak(etag)
	for _, line := range lines {
		for line != "" {
			var tag string
			tag, line = nextTag(line)
			if tag != "" && withoutWeak(tag) == etag {
				return true
			}
		}
	}
	return false
}

// nextTag splits off the first entity tag in list. Quoted commas are not separators, and backslash is not an escape.
func nextTag(list string) (tag, rest string) {
	quoted := false
	for i, c := range list {
		if c == '"' {
			quoted = !quoted
		} else if c == ',' && !quoted {
			return trim(list[:i]), list[i+1:]
		}
	}
	return trim(list), ""
}

// withoutWeak strips the W/ prefix from a weak entity tag.
func withoutWeak(etag string) string { return strings.TrimPrefix(etag, "W/") }

// matchesIfRange reports whether ifRange matches r's entity tag or Last-Modified. Last-Modified is a strong validator
// only if it precedes Date by at least a second; otherwise the resource may have changed twice within that second (RFC
// 9110, sections 13.1.5 and 8.8.2.2).
func (r *Response) matchesIfRange(ifRange string) bool {
	ifRange = trim(ifRange)
	if strings.HasSuffix(ifRange, `"`) {
		return ifRange == r.etag && !strings.HasPrefix(ifRange, "W/")
	}
	at := parseDate([]string{ifRange})
	return !at.IsZero() && at.Equal(r.modified) && r.date.Sub(r.modified) >= time.Second
}
