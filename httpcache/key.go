package httpcache

import (
	"net/url"
	"strings"

	"klatch/internal/sys/authority"
)

// Key returns the cache key of a URL: the URL itself in a normal form. Pass the scheme and host of the request, and a target with its
// path and query.
//
// URLs that differ only in the case of scheme and host, in the default port or in an empty path have the same key (RFC 9110,
// section 4.2.3). Path and query stay as they are, because only the origin knows which of them are equal.
func Key(scheme, host string, target *url.URL) string {
	scheme, host = strings.ToLower(scheme), authority.WithoutDefaultPort(scheme, host)
	path := target.EscapedPath()
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	if target.RawQuery == "" && !target.ForceQuery {
		return scheme + "://" + host + path
	}
	return scheme + "://" + host + path + "?" + target.RawQuery
}

// originOf returns the scheme, host and port of a key.
func originOf(key string) string {
	start := strings.Index(key, "://") + len("://")
	if end := strings.IndexByte(key[start:], '/'); end >= 0 {
		return key[:start+end]
	}
	return key
}
