package httpcache

import (
	"net/http"
	"net/url"
	"slices"
)

// Invalidation lists the stored responses invalidated by an unsafe request. Both lists may be empty.
type Invalidation struct {
	// Keys holds the cache keys of the request URL and of any same-origin Location and Content-Location. Remove every
	// variant stored under them.
	Keys []string
	// Groups are cache groups of the same origin (RFC 9875, section 3). Remove all responses in these groups.
	Groups []string
}

// Invalidate returns what to remove from the cache after a request (RFC 9111, section 4.4). The result is empty for
// safe methods and error responses. Method, scheme, host and target describe the request; status and header describe
// the response.
func Invalidate(method, scheme, host string, target *url.URL, status int, header http.Header) Invalidation {
	if safe(method) || status < 200 || status >= 400 {
		return Invalidation{}
	}
	key := Key(scheme, host, target)
	found := Invalidation{Keys: []string{key}, Groups: groups(header["Cache-Group-Invalidation"])}
	base, err := url.Parse(key)
	if err != nil {
		return found
	}
	for _, name := range []string{"Location", "Content-Location"} {
		reference, err := base.Parse(header.Get(name))
		if err != nil || header.Get(name) == "" {
			continue
		}
		other := Key(reference.Scheme, reference.Host, reference)
		if originOf(other) == originOf(key) && !slices.Contains(found.Keys, other) {
			found.Keys = append(found.Keys, other)
		}
	}
	return found
}

// safe reports whether a method is registered as safe (RFC 9110, section 16.1). Unknown methods are assumed unsafe.
func safe(method string) bool {
	return slices.Contains([]string{"GET", "HEAD", "OPTIONS", "TRACE", "PROPFIND", "REPORT", "SEARCH"}, method)
}
