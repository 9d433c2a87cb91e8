package caching

import (
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"

	"klatch/internal/http/problem"
)

// The checks in this file and in fields.go prevent cache poisoning. The origin must see exactly the request that the
// cache key describes, or a client could get a different page stored under the URL.

// isAmbiguous reports whether the origin might parse the request target differently than the proxy. That is the case
// for:
//   - an opaque target such as x:name, one with a user name, or * in a GET;
//   - a space in the query, which HTTP/2 allows but which terminates the target in HTTP/1.1;
//   - a # in the query, where many servers truncate the URL.
func isAmbiguous(r *http.Request) bool {
	return r.URL.Opaque != "" || r.URL.User != nil || r.URL.Path == "*" && r.Method == http.MethodGet ||
		strings.IndexByte(r.URL.RawQuery, ' ') >= 0 || strings.IndexByte(r.URL.RawQuery, '#') >= 0
}

var ambiguousTarget = problem.New(http.StatusBadRequest, "bad-target", "The request is not for a path of this server",
	"The request path must begin with /, and have no .. next to an encoded slash, a backslash or a semicolon. "+
		"Write a space as %%20 and # as %%23.")

// withoutDotSegments returns r with the . and .. segments of its path resolved, also if their dots are percent-encoded
// (RFC 3986, sections 5.2.4 and 6.2.2). Otherwise a request could evade a purge or a rule, or leave the origin's path
// prefix. It returns false for a segment such as ..%2F, ..\ or ..; that only some servers resolve.
func withoutDotSegments(r *http.Request) (*http.Request, bool) {
	if !hasDotSegment(r.URL.Path) {
		return r, true
	}
	var kept []string
	segments := strings.Split(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
	for i, segment := range segments {
		switch plain, _ := url.PathUnescape(segment); plain { // EscapedPath is valid
		case "..":
			kept = kept[:max(len(kept)-1, 0)]
		case ".":
		default:
			kept = append(kept, segment)
			continue
		}
		if i == len(segments)-1 {
			kept = append(kept, "") // /a/b/.. is /a/
		}
	}
	target := *r.URL
	target.RawPath = "/" + strings.Join(kept, "/")
	target.Path, _ = url.PathUnescape(target.RawPath)
	r = r.WithContext(r.Context())
	r.URL = &target
	return r, !hasDotSegment(target.Path)
}

// hasDotSegment reports whether any server would find a . or .. segment in a decoded path. Windows servers also split
// at backslashes, and servlet containers drop what follows a semicolon.
func hasDotSegment(path string) bool {
	for i := 1; i < len(path); i++ {
		if path[i] == '.' && (path[i-1] == '/' || path[i-1] == '\\') {
			if rest := strings.TrimPrefix(path[i+1:], "."); rest == "" || strings.IndexByte(`/\;`, rest[0]) >= 0 {
				return true
			}
		}
	}
	return false
}

// wantsH2C reports whether a request asks to upgrade to cleartext HTTP/2, which would let the client tunnel requests
// past the proxy.
func wantsH2C(header http.Header) bool {
	return slices.ContainsFunc(header["Upgrade"], func(line string) bool {
		return strings.Contains(strings.ToLower(line), "h2c")
	})
}

// removesFields reports whether Connection marks unusual request fields as hop-by-hop (RFC 9110, section 7.6.1). The
// origin never sees those fields but may list them in Vary, so the response must not be stored.
func removesFields(header http.Header) bool {
	for _, line := range header["Connection"] {
		if strings.EqualFold(line, "keep-alive") || strings.EqualFold(line, "close") {
			continue // fast path for browsers
		}
		for name := range strings.SplitSeq(line, ",") {
			name = textproto.CanonicalMIMEHeaderKey(textproto.TrimString(name))
			switch name {
			case "Upgrade", "Keep-Alive", "Te", "Http2-Settings":
			default:
				if header[name] != nil {
					return true
				}
			}
		}
	}
	return false
}

// maxVisits is the number of passes through this node after which a request is rejected as a loop (RFC 9110, section
// 7.6.3). It is greater than one because a node in another cluster may have the same name.
const maxVisits = 3

var loopDetected = problem.New(http.StatusLoopDetected, "loop", "The origin of this proxy leads back to it",
	"The site is misconfigured. Try again later.")
