package proxy

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"klatch/internal/web/problem"
)

// The checks in this file and in client.go prevent cache poisoning. The origin must see exactly the request that the
// cache key describes, or a client could get a different page stored under the URL.

// isAmbiguous reports whether the origin might parse the request target differently than the proxy. That is the case
// for:
//   - an opaque target such as x:name;
//   - a space in the query, which HTTP/2 allows but which terminates the target in HTTP/1.1;
//   - a # in the query, where many servers truncate the URL.
func isAmbiguous(r *http.Request) bool {
	return r.URL.Opaque != "" ||
		strings.IndexByte(r.URL.RawQuery, ' ') >= 0 || strings.IndexByte(r.URL.RawQuery, '#') >= 0
}

var ambiguousTarget = problem.New(http.StatusBadRequest, "bad-target", "The request is not for a path of this server",
	"The request path must begin with /. Write a space as %%20 and # as %%23.")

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
			switch name = textproto.CanonicalMIMEHeaderKey(textproto.TrimString(name)); name {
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

// visits counts the occurrences of this node in the Via field.
func (p *Proxy) visits(header http.Header) (visits int) {
	for _, line := range header["Via"] {
		visits += strings.Count(line+",", p.via+",")
	}
	return visits
}

var loopDetected = problem.New(http.StatusLoopDetected, "loop", "The origin of this proxy leads back to it",
	"Set the origin to the address of the server itself, not of a proxy or balancer in front of it.")
