package purge

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"klatch/httpcache"
)

// A scope names a set of objects that can be purged together. Each object has one scope for its URL, one for each path prefix,
// tag and group. A scope begins with its kind.
//
// Scopes have no host: a purge removes the same path on all hosts of a tenant. So you can purge a page by any host name of the
// tenant. The purge may also remove pages of other hosts, which costs a few more fetches.
const (
	urlScope    = "url:"
	prefixScope = "prefix:"
	tagScope    = "tag:"
	groupScope  = "group:"

	// allScope is the scope of all objects of a tenant.
	allScope = ""

	// SoftPrefix comes before the kind in the scopes of soft purges, which make objects stale instead of removing them.
	SoftPrefix = "soft:"

	// maxSegments is the largest number of path segments in a prefix scope. A purge of a longer prefix removes everything below
	// its first maxSegments segments.
	maxSegments = 16
)

// scope returns the scope with this kind and name. A name that is too long for a stamp is replaced by its hash.
func scope(kind, name string) string {
	if len(kind)+len(name) <= MaxScopeBytes && !strings.HasPrefix(name, "#") {
		return kind + name
	}
	sum := sha256.Sum256([]byte(name))
	return kind + "#" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// ScopesOf returns the scopes whose purge affects a response. Pass SoftPrefix as soft for soft purges, and "" for hard ones.
func ScopesOf(soft string, target *url.URL, response *httpcache.Response) []string {
	scopes := append(make([]string, 0, 8+len(response.Tags)+len(response.Groups)), ScopeOfURL(soft, target))
	for _, prefix := range prefixes(target.Path) {
		scopes = append(scopes, scope(soft+prefixScope, prefix))
	}
	for _, tag := range response.Tags {
		scopes = append(scopes, scope(soft+tagScope, tag))
	}
	for _, group := range response.Groups {
		scopes = append(scopes, scope(soft+groupScope, group))
	}
	if soft != "" {
		scopes = append(scopes, soft+allScope) // package purge itself checks for hard purges of everything
	}
	return scopes
}

// ScopeOfURL returns the scope of a URL's path and query. All ways to escape the path give the same scope.
func ScopeOfURL(soft string, target *url.URL) string {
	plain := url.URL{Path: target.Path, RawQuery: target.RawQuery}
	return scope(soft+urlScope, plain.RequestURI())
}

// ScopeOfGroup returns the scope of a cache group (RFC 9875).
func ScopeOfGroup(name string) string { return scope(groupScope, name) }

// scopeOfPrefix returns the scope of a path and everything below it.
func scopeOfPrefix(soft, path string) string {
	all := prefixes(path)
	return scope(soft+prefixScope, all[len(all)-1])
}

// prefixes returns a path and all paths above it, the shortest first: "", "/a", "/a/b".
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
	URLs   []string `json:"urls"`   // whole URLs, or only path and query
	Tags   []string `json:"tags"`   // from Surrogate-Key and Cache-Tag
	Groups []string `json:"groups"` // from Cache-Groups (RFC 9875)
	Prefix string   `json:"prefix"` // a path: removes the path and everything below it
	All    bool     `json:"all"`
	// Soft makes the responses stale instead of removing them. If the origin allows it, a stale response still answers requests
	// while a new response is fetched, or while the origin fails (RFC 5861).
	Soft bool `json:"soft"`
}

// ErrSelector is returned for a purge that names no responses, or that has an invalid URL or path.
var ErrSelector = errors.New("invalid purge")

// Scopes returns the scopes to pass to [Register.Purge].
func (s Selector) Scopes() ([]string, error) {
	soft := ""
	if s.Soft {
		soft = SoftPrefix
	}
	if s.All {
		return []string{soft + allScope}, nil
	}
	var scopes []string
	for _, text := range s.URLs {
		target, err := parseTarget(text)
		if err != nil {
			return nil, err
		}
		scopes = append(scopes, ScopeOfURL(soft, target))
	}
	for _, tag := range s.Tags {
		scopes = append(scopes, scope(soft+tagScope, tag))
	}
	for _, group := range s.Groups {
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
		return nil, fmt.Errorf(`%w: give urls, tags, groups or a prefix, or "all": true`, ErrSelector)
	}
	return scopes, nil
}

// Paths returns the purged paths for the event that announces the purge. A * at the end of a path stands for any text. Tags and
// groups are left out.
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

// parseTarget parses a URL, or only its path and query.
func parseTarget(text string) (*url.URL, error) {
	parse := url.Parse
	if strings.HasPrefix(text, "//") {
		parse = url.ParseRequestURI // reads a path that begins with //, not a host
	}
	target, err := parse(text)
	if err != nil || !strings.HasPrefix(target.Path, "/") && (target.Host == "" || target.Path != "") {
		return nil, fmt.Errorf("%w: %.100q is neither a URL, such as http://shop.example/a?b=1, nor a path that begins with /", ErrSelector, text)
	}
	if target.Path == "" {
		target.Path = "/"
	}
	return target, nil
}
