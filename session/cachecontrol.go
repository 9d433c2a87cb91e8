package session

import (
	"net/http"
	"slices"
	"strings"
)

// limitCaches sets headers that keep shared caches from serving a personalized response, or one that sets a cookie, to
// other clients. personal means that the handler has used the session. room provides the memory for the values of Vary
// and Cache-Control, so that most calls do not allocate.
func limitCaches(header http.Header, personal bool, room *[2]string) {
	if personal && !varies(header) {
		header["Vary"] = append(append(room[0:0:1], header["Vary"]...), "Cookie")
	}
	switch {
	case len(header["Set-Cookie"]) > 0: // a shared cache would leak this session to other clients
		makePrivate(header)
	case personal && header.Get("Cache-Control") == "":
		header["Cache-Control"] = append(room[1:1], "private")
	}
}

func varies(header http.Header) bool {
	for _, value := range header["Vary"] {
		for name := range strings.SplitSeq(value, ",") {
			name = strings.TrimSpace(name)
			if name == "*" || strings.EqualFold(name, "Cookie") {
				return true
			}
		}
	}
	return false
}

// browserDirectives are the Cache-Control directives that apply to a browser's private cache.
var browserDirectives = []string{"no-store", "no-cache", "no-transform", "must-revalidate", "max-age", "immutable"}

// makePrivate marks the response private and strips all shared-cache directives, along with the headers that some
// caches honor instead of Cache-Control (RFC 9213, nginx).
func makePrivate(header http.Header) {
	directives := []string{"private"}
	for _, value := range header["Cache-Control"] {
		for directive := range strings.SplitSeq(value, ",") {
			directive = strings.ToLower(strings.TrimSpace(directive))
			name, _, _ := strings.Cut(directive, "=")
			if name == "no-cache" { // drop the field list so that no-cache covers the whole response
				directive = name
			}
			if slices.Contains(browserDirectives, name) {
				directives = append(directives, directive)
			}
		}
	}
	for name := range header {
		if strings.HasSuffix(name, "-Cache-Control") || name == "Surrogate-Control" || name == "X-Accel-Expires" {
			delete(header, name)
		}
	}
	header.Set("Cache-Control", strings.Join(directives, ", "))
}
