package httpcache

import (
	"net/url"
	"strings"

	"klatch/internal/listener/authority"
)

// Key returns the cache key for a request, which is its normalized URL. Target supplies the path and query.
//
// Scheme and host are lowercased, a default port is dropped, and an empty path becomes "/" (RFC 9110, section 4.2.3).
// Path and query are otherwise unchanged, since only the origin knows which forms are equivalent.
func Key(scheme, host string, target *url.URL) string {
	return PartitionedKey(scheme, host, target, nil)
}

// PartitionedKey returns [Key] followed by partition, with one allocation. It is for a cache that keeps several
// independent sets of responses for a URL. Partition must be empty or begin with #, so that the key remains a URL.
func PartitionedKey(scheme, host string, target *url.URL, partition []byte) string {
	scheme, host = strings.ToLower(scheme), authority.WithoutDefaultPort(scheme, host)
	path := target.EscapedPath()
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	if target.RawQuery == "" && !target.ForceQuery {
		return scheme + "://" + host + path + string(partition)
	}
	return scheme + "://" + host + path + "?" + target.RawQuery + string(partition)
}

// originOf returns the scheme, host and port of a key.
func originOf(key string) string {
	start := strings.Index(key, "://") + len("://")
	if end := strings.IndexByte(key[start:], '/'); end >= 0 {
		return key[:start+end]
	}
	return key
}
