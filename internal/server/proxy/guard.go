package proxy

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"klatch/internal/web/problem"
)

// The origin must answer exactly the request that the cache key describes. Otherwise a client could make the cache store another page
// under the URL, and other clients would get that page. The checks in this file and in client.go prevent that.

// isAmbiguous reports whether the origin could read the target of a request differently from this node. There are three cases:
//   - x:name, which is not a path;
//   - a query with a space, which HTTP/2 allows, but which ends the target in HTTP/1.1;
//   - a query with a #, where many servers end the URL.
func isAmbiguous(r *http.Request) bool {
	return r.URL.Opaque != "" || strings.IndexByte(r.URL.RawQuery, ' ') >= 0 || strings.IndexByte(r.URL.RawQuery, '#') >= 0
}

var ambiguousTarget = problem.Problem{
	Name: "bad-target", Status: http.StatusBadRequest, Title: "The request is not for a path of this server",
	Detail: "Ask for a path that begins with /. Write a space as %20 and # as %23.",
}

// wantsH2C reports whether a request asks for HTTP/2 without TLS. After such an upgrade, the client could send requests to the
// origin that the proxy cannot see.
func wantsH2C(header http.Header) bool {
	return slices.ContainsFunc(header["Upgrade"], func(line string) bool { return strings.Contains(strings.ToLower(line), "h2c") })
}

// removesFields reports whether the Connection field removes unusual fields from the request (RFC 9110, section 7.6.1). The origin does
// not see these fields, but Vary may name them. So the response must not be stored.
func removesFields(header http.Header) bool {
	for _, line := range header["Connection"] {
		if strings.EqualFold(line, "keep-alive") || strings.EqualFold(line, "close") {
			continue // the fast path for browsers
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

// maxVisits limits loops (RFC 9110, section 7.6.3). If a request has already passed this node maxVisits times, the node refuses
// the request. The limit is more than one, because a node of another cluster may have the same name.
const maxVisits = 3

// visits returns how often a request has passed this node before. It counts this node in the Via field.
func (p *Proxy) visits(header http.Header) (visits int) {
	for _, line := range header["Via"] {
		visits += strings.Count(line+",", p.via+",")
	}
	return visits
}

var loopDetected = problem.Problem{
	Name: "loop", Status: http.StatusLoopDetected, Title: "The origin of this proxy leads back to it",
	Detail: "Set the origin to the address of the server itself, not of a proxy or balancer in front of it.",
}
