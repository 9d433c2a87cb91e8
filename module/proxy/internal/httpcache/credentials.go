package httpcache

import (
	"net/http"
	"strings"

	"klatch/module/proxy/internal/httpcache/identity"
)

// Credentials classifies how a request identifies its user to the origin. Higher values are stronger.
//
// Every stored response has an audience: the strongest credentials it may be served to. A request with stronger
// credentials is forwarded to the origin, and its response is not stored.
type Credentials uint8

const (
	// Anonymous requests carry no user identity.
	Anonymous Credentials = iota
	// Known requests carry a cookie or a field such as X-Api-Key. They are served from the cache only if the response
	// is public or has an explicit lifetime.
	Known
	// Authorized requests carry Authorization or a client certificate (Client-Cert, RFC 9440). They are served from the
	// cache only if the response has public, s-maxage, or must-revalidate with a lifetime (RFC 9111, section 3.5).
	Authorized
)

// Credentials returns the strongest credentials of a request.
func (p *Policy) Credentials(request http.Header) Credentials {
	if authorized(request) {
		return Authorized
	}
	for name, lines := range request {
		if name == "Cookie" && joinCookies(lines) != "" || name != "Cookie" && identity.Possible(name) {
			return Known
		}
	}
	return Anonymous
}

func authorized(request http.Header) bool {
	return request["Authorization"] != nil || request["Client-Cert"] != nil || inSession(request)
}

// audience returns the strongest credentials that r may be served to. Only an explicit lifetime, not a heuristic one,
// permits serving requests with credentials.
func (r *Response) audience() Credentials {
	switch {
	case r.control.public:
		return Authorized
	case !r.statesLifetime() || r.lifetime <= 0:
		return Anonymous
	case r.control.sharedMaxAge || r.control.mustRevalidate:
		return Authorized
	}
	return Known
}

// statesLifetime reports whether the origin gave r an explicit lifetime.
func (r *Response) statesLifetime() bool {
	return r.control.maxAge != absent || original(r.Header, "Expires") != nil && !r.control.targeted
}

// admits reports whether the request is in r's audience.
func (r *Response) admits(request http.Header) bool {
	switch r.shared {
	case Authorized:
		return r.control.public || r.control.sharedMaxAge || !inSession(request)
	case Known:
		return !authorized(request)
	}
	return r.policy.Credentials(request) == Anonymous
}

// VariesByCredentials reports whether Vary lists a field that carries credentials, such as Cookie. If so, the [Head]
// contains a user's credentials and must not be written to disk or sent to another machine.
func (r *Response) VariesByCredentials() bool {
	for name := range r.Selecting {
		if identity.Possible(name) {
			return true
		}
	}
	return false
}

// joinCookies returns the value of a Cookie field that may be split into several lines (RFC 9113, section 8.2.3).
func joinCookies(lines []string) string { return strings.Join(lines, "; ") }
