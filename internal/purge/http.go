package purge

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// A scope names a set of objects that can be purged together, and is prefixed with its kind. An object has one scope
// for its URL and one for each path prefix, tag and group.
//
// Scopes omit the host, so a page can be purged under any of the tenant's host names. The purge also removes the same
// path on the tenant's other hosts, at the cost of a few extra fetches.
const (
	urlScope    = "url:"
	prefixScope = "prefix:"
	tagScope    = "tag:"
	groupScope  = "group:"

	// SoftPrefix precedes the kind in the scopes of soft purges, which mark objects stale instead of removing them.
	SoftPrefix = "soft:"

	// maxSegments limits the path segments in a prefix scope. Longer prefixes are truncated, which widens the purge.
	maxSegments = 16
)

// scope returns the scope for kind and name, hashing names that would exceed MaxScopeBytes.
func scope(kind, name string) string {
	if len(kind)+len(name) <= MaxScopeBytes && !strings.HasPrefix(name, "#") {
		return kind + name
	}
	sum := sha256.Sum256([]byte(name))
	return kind + "#" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// ScopesOf returns the scopes whose purge affects a response. Pass SoftPrefix as soft for soft purges, and "" for hard
// ones.
func ScopesOf(soft string, target *url.URL, tags, groups []string) []string {
	scopes := make([]string, 0, 8+len(tags)+len(groups))
	scopes = append(scopes, ScopeOfURL(soft, target))
	for _, prefix := range prefixes(target.Path) {
		scopes = append(scopes, scope(soft+prefixScope, prefix))
	}
	for _, tag := range tags {
		scopes = append(scopes, scope(soft+tagScope, tag))
	}
	for _, group := range groups {
		scopes = append(scopes, scope(soft+groupScope, group))
	}
	if soft != "" {
		scopes = append(scopes, soft+whole) // hard purges of everything are checked by Alive itself
	}
	return scopes
}

// ScopeOfURL returns the scope of a URL's path and query, regardless of how they are escaped.
func ScopeOfURL(soft string, target *url.URL) string {
	plain := url.URL{Path: target.Path, RawQuery: normalizeQuery(target.RawQuery)}
	return scope(soft+urlScope, plain.RequestURI())
}

// normalizeQuery returns query with + for a space, and with only control and non-ASCII bytes percent-encoded. Queries
// that differ in meaning, such as a%26b and a&b, may have the same result, which only widens a purge.
func normalizeQuery(query string) string {
	if !strings.ContainsFunc(query, func(c rune) bool { return c == '%' || c <= ' ' || c > '~' }) {
		return query
	}
	var normal []byte
	for i := 0; i < len(query); i++ {
		c := query[i]
		if c == '%' && i+2 < len(query) {
			if decoded, err := strconv.ParseUint(query[i+1:i+3], 16, 8); err == nil {
				c = byte(decoded)
				i += 2
			}
		}
		switch {
		case c == ' ':
			normal = append(normal, '+')
		case c < ' ' || c > '~':
			normal = fmt.Appendf(normal, "%%%02X", c)
		default:
			normal = append(normal, c)
		}
	}
	return string(normal)
}

// ScopeOfGroup returns the scope of a cache group (RFC 9875).
func ScopeOfGroup(name string) string { return scope(groupScope, name) }

// ScopeOfTag returns the scope of a purge tag.
func ScopeOfTag(tag string) string { return scope(tagScope, tag) }

// scopeOfPrefix returns the scope of a path and everything below it.
func scopeOfPrefix(soft, path string) string {
	all := prefixes(path)
	return scope(soft+prefixScope, all[len(all)-1])
}

// prefixes returns path and its ancestors, shortest first: "", "/a", "/a/b".
func prefixes(path string) []string {
	path = strings.TrimRight(path, "/")
	found := []string{""}
	for at := 1; at < len(path) && len(found) <= maxSegments; at++ {
		if path[at] == '/' {
			found = append(found, path[:at])
		}
	}
	if path != "" && len(found) <= maxSegments {
		found = append(found, path)
	}
	return found
}

// Selector selects the cached HTTP responses to purge: those that match at least one of its fields.
type Selector struct {
	URLs   []string `json:"urls"`   // absolute URLs, or path and query only
	Tags   []string `json:"tags"`   // from Surrogate-Key and similar fields
	Groups []string `json:"groups"` // from Cache-Groups (RFC 9875)
	Prefix string   `json:"prefix"` // a path; matches it and everything below it
	All    bool     `json:"all"`
	// Soft marks the responses stale instead of removing them. If the origin allows, they can still be served during
	// revalidation or while the origin is failing (RFC 5861).
	Soft bool `json:"soft"`
}

// ErrSelector is returned for a selector that is empty or has an invalid URL, path or tag. That includes patterns,
// which would match nothing.
var ErrSelector = errors.New("invalid purge")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrSelector, fmt.Sprintf(format, args...))
}

// Scopes returns the scopes to pass to [Register.Purge].
func (s Selector) Scopes() ([]string, error) {
	soft := ""
	if s.Soft {
		soft = SoftPrefix
	}
	if s.All {
		return []string{soft + whole}, nil
	}
	var scopes []string
	for _, text := range s.URLs {
		target, err := parseTarget(text)
		if err != nil {
			return nil, err
		}
		if strings.HasSuffix(target.RawQuery, "*") {
			return nil, invalid("%.100q looks like a pattern; purge its path as a prefix, which covers any query", text)
		}
		scopes = append(scopes, ScopeOfURL(soft, target))
	}
	for _, list := range s.Tags {
		tags := SplitTags(list)
		if len(tags) == 0 || strings.Contains(list, "*") {
			return nil, invalid("%.100q is not a tag; tags match as a whole, without wildcards", list)
		}
		for _, tag := range tags {
			scopes = append(scopes, scope(soft+tagScope, tag))
			if strings.ContainsAny(tag, "|^") { // a valid tag, but probably meant as a|b or ^(a|b)$
				for part := range strings.FieldsFuncSeq(tag, isOperator) {
					scopes = append(scopes, scope(soft+tagScope, part))
				}
			}
		}
	}
	for _, group := range s.Groups {
		if strings.TrimSpace(group) == "" {
			return nil, invalid("the name of a group is blank")
		}
		scopes = append(scopes, scope(soft+groupScope, group))
	}
	if s.Prefix != "" {
		target, err := parseTarget(s.Prefix)
		if err != nil {
			return nil, err
		}
		scopes = append(scopes, scopeOfPrefix(soft, target.Path))
	}
	if len(scopes) == 0 {
		return nil, invalid(`give urls, tags, groups or a prefix, or "all": true`)
	}
	return scopes, nil
}

func isOperator(c rune) bool { return strings.ContainsRune("|^$()", c) }

// Paths returns the purged paths for the purge event. A trailing * is a wildcard. Tags and groups are omitted.
func (s Selector) Paths() (paths []string) {
	for _, text := range s.URLs {
		if target, err := parseTarget(text); err == nil {
			paths = append(paths, target.RequestURI())
		}
	}
	switch {
	case s.All:
		paths = []string{"/*"}
	case s.Prefix != "":
		if target, err := parseTarget(s.Prefix); err == nil {
			path := strings.TrimRight(target.EscapedPath(), "/")
			paths = append(paths, path, path+"/*")
		}
	}
	return paths
}

// parseTarget parses an absolute URL, or a path and query.
func parseTarget(text string) (*url.URL, error) {
	parse := url.Parse
	if strings.HasPrefix(text, "//") {
		parse = url.ParseRequestURI // treats a leading // as a path, not a host
	}
	target, err := parse(text)
	if err != nil || !strings.HasPrefix(target.Path, "/") && (target.Host == "" || target.Path != "") {
		return nil, invalid("%.100q is neither a URL, such as http://shop.example/a?b=1, nor a path that begins with /",
			text)
	}
	if IsPattern(RawPath(target)) {
		return nil, invalid("%.100q looks like a pattern; purge a prefix such as /shop/, or percent-encode %s",
			text, patternBytes)
	}
	target.Path = cmp.Or(target.Path, "/")
	return target, nil
}

// patternBytes are common in wildcards and regular expressions, and rare in paths.
const patternBytes = `*^|\`

// IsPattern reports whether the result of [RawPath] looks like a wildcard or a regular expression.
func IsPattern(path string) bool { return strings.ContainsAny(path, patternBytes) }

// RawPath returns a path as it was written, so that * differs from %2A.
func RawPath(target *url.URL) string { return cmp.Or(target.RawPath, target.EscapedPath()) }

// SplitTags splits a list of purge tags at commas and whitespace. Applications disagree on the separator, even for the
// same field.
func SplitTags(list string) []string {
	return strings.Fields(strings.ReplaceAll(list, ",", " "))
}
