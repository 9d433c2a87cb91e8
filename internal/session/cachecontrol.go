package session

import (
	"net/http"
	"slices"
	"strings"
)

// limitCaches sets headers so that a shared cache does not give a personal answer, or an answer with a cookie, to other clients.
// room is memory for the values of two fields, so that most calls do not allocate.
func limitCaches(header http.Header, personal bool, room *[2]string) {
	if personal && !varies(header) {
		header["Vary"] = append(append(room[0:0:1], header["Vary"]...), "Cookie")
	}
	switch {
	case len(header["Set-Cookie"]) > 0: // if a shared cache kept the answer, other clients would get this session
		forBrowserAlone(header)
	case personal && header.Get("Cache-Control") == "":
		header["Cache-Control"] = append(room[1:1], "private")
	}
}

func varies(header http.Header) bool {
	for _, value := range header["Vary"] {
		for name := range strings.SplitSeq(value, ",") {
			if name = strings.TrimSpace(name); name == "*" || strings.EqualFold(name, "Cookie") {
				return true
			}
		}
	}
	return false
}

// browserDirectives are the Cache-Control directives that a browser uses for its own cache.
var browserDirectives = []string{"no-store", "no-cache", "no-transform", "must-revalidate", "max-age", "immutable"}

// forBrowserAlone makes the answer private, and removes all directives for shared caches. It also removes the headers that some
// caches read in place of Cache-Control (RFC 9213, nginx).
func forBrowserAlone(header http.Header) {
	directives := []string{"private"}
	for _, value := range header["Cache-Control"] {
		for directive := range strings.SplitSeq(value, ",") {
			directive = strings.ToLower(strings.TrimSpace(directive))
			name, _, _ := strings.Cut(directive, "=")
			if name == "no-cache" { // drop a list of fields, so that no-cache applies to the whole answer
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
