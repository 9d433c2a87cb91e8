package proxy

import (
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"strings"

	"klatch/httpcache"
	"klatch/internal/cache/purge"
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

	// softPrefix comes before the kind in the scopes of soft purges, which make objects stale instead of removing them.
	softPrefix = "soft:"

	// maxSegments is the largest number of path segments in a prefix scope. A purge of a longer prefix removes everything below
	// its first maxSegments segments.
	maxSegments = 16
)

// scope returns the scope with this kind and name. A name that is too long for a stamp is replaced by its hash.
func scope(kind, name string) string {
	if len(kind)+len(name) <= purge.MaxScopeBytes && !strings.HasPrefix(name, "#") {
		return kind + name
	}
	sum := sha256.Sum256([]byte(name))
	return kind + "#" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// scopesOf returns the scopes whose purge affects a response. Pass softPrefix as soft for soft purges, and "" for hard ones.
func scopesOf(soft string, target *url.URL, response *httpcache.Response) []string {
	scopes := append(make([]string, 0, 8+len(response.Tags)+len(response.Groups)), scopeOfURL(soft, target))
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

// scopeOfURL returns the scope of a URL's path and query. All ways to escape the path give the same scope.
func scopeOfURL(soft string, target *url.URL) string {
	plain := url.URL{Path: target.Path, RawQuery: target.RawQuery}
	return scope(soft+urlScope, plain.RequestURI())
}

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
