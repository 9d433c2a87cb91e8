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
	// Keyed requests carry only cookies that are part of their cache key, so visitors with other cookies cannot get
	// their responses. They are served from the cache only if the response is public or has an explicit lifetime.
	Keyed
	// Known requests carry another cookie, or a field such as X-Api-Key. They are served from the cache only if the
	// origin has made the response fresh, and addressed shared caches: with public, s-maxage or a targeted field.
	Known
	// Authorized requests carry Authorization, a client certificate (Client-Cert, RFC 9440) or a session cookie. They
	// are like Known ones, but need public or s-maxage even in a targeted field. RFC 9111, section 3.5, also accepts
	// must-revalidate, but origins send that with personal pages too.
	Authorized
)

// SharingVersion identifies the rules by which responses to requests with credentials are stored. A [Head] does not say
// whose request fetched it, so one that was stored under another version may be personal, and must not be restored.
const SharingVersion = 1

// These fields mark a request. They are not valid field names, so they cannot come from a client.
// [Policy.PrepareRequest] removes them.
const (
	sessionField = ":session"
	keyedField   = ":keyed"
)

// MarkSession makes a request count as [Authorized], for a cache that recognizes its session cookie.
func MarkSession(request http.Header) { request[sessionField] = nil }

// MarkKeyed makes a request's cookies count as [Keyed], for a cache that has all of them in its key.
func MarkKeyed(request http.Header) { request[keyedField] = nil }

func marked(request http.Header, field string) bool {
	_, found := request[field]
	return found
}

// Credentials returns the strongest credentials of a request.
func (p *Policy) Credentials(request http.Header) Credentials {
	if authorized(request) {
		return Authorized
	}
	for name := range request {
		if name != "Cookie" && name != keyedField && identity.Possible(name) {
			return Known
		}
	}
	switch {
	case joinCookies(request["Cookie"]) == "":
		return Anonymous
	case marked(request, keyedField):
		return Keyed
	}
	return Known
}

func authorized(request http.Header) bool {
	return request["Authorization"] != nil || request["Client-Cert"] != nil || marked(request, sessionField)
}

// audience returns the strongest credentials that r may be served to.
//
// Neither public nor max-age is enough on its own. Express's res.sendFile sends a user's invoice with "public,
// max-age=0", Symfony's file responses have just "public", and max-age on a personal page is meant for the browser.
func (r *Response) audience() Credentials {
	c := &r.control
	hasLifetime := r.statesLifetime() && r.lifetime > 0
	fresh := hasLifetime && r.lifetime > r.initialAge && !c.noCache
	switch {
	case fresh && (c.public || c.sharedMaxAge):
		return Authorized
	case fresh && c.targeted:
		return Known
	case hasLifetime || c.public:
		return Keyed
	}
	return Anonymous
}

// statesLifetime reports whether the origin gave r an explicit lifetime.
func (r *Response) statesLifetime() bool {
	return r.control.maxAge != absent || original(r.Header, "Expires") != nil && !r.control.targeted
}

// admits reports whether the request is in r's audience. For the wider audiences, it need not look at every field.
func (r *Response) admits(request http.Header) bool {
	switch r.shared {
	case Authorized:
		return true
	case Known:
		return !authorized(request)
	}
	return r.policy.Credentials(request) <= r.shared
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
