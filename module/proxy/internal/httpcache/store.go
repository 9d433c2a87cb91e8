package httpcache

import (
	"net/http"
	"slices"
	"time"
)

// Exchange is an origin request and its final (non-1xx) response.
type Exchange struct {
	Method  string
	Request http.Header // as sent by the client, without the preconditions added by Conditional
	Status  int
	Header  http.Header
	// Requested and Received are the local times at which the request was sent and the response header arrived.
	Requested, Received time.Time
}

// Storage is the result of [Policy.Store]: whether a response may be stored and shared with other requests.
type Storage struct {
	// Response is the response to store once the body is complete, or nil if it is not storable.
	Response *Response
	// Shared is true if the response may also be served to collapsed requests, each of which must still pass
	// [Response.Matches]. It is false if Response is nil.
	Shared bool
	// HitForMiss is true if later responses for this URL are unlikely to be shareable. The cache should disable request
	// collapsing for the URL for a few minutes.
	HitForMiss bool
	// Reason explains why nothing is stored, as a token for [Status].Detail. It is empty if Response is set.
	Reason string
}

// Store decides whether a response may be stored (RFC 9111, section 3). It does not modify or retain x.
func (p *Policy) Store(x Exchange) Storage {
	if reason := p.unfitExchange(x); reason != "" {
		return Storage{Reason: reason}
	}
	c := p.control(x.Header)
	if reason := p.forbidden(c, x); reason != "" {
		return Storage{HitForMiss: !AboutRequest(x.Status), Reason: reason}
	}
	// RFC 9111, section 7.3, permits storing Set-Cookie, but many frameworks set session cookies on cacheable pages.
	withheld := append(c.withheld, "Set-Cookie")
	r := p.stored(x.Status, storable(x.Header, withheld), x)
	if losesControl(x.Header, r.Header) {
		return Storage{HitForMiss: true, Reason: "private"}
	}
	if r.once {
		return Storage{HitForMiss: true, Reason: "vary-any"}
	}
	if !r.admits(x.Request) {
		return Storage{HitForMiss: true, Reason: "credentials"}
	}
	fresh := r.TTL(x.Received) > 0 && !c.noCache
	if !fresh && !r.hasValidator() && !r.refreshes(x.Received) {
		return Storage{HitForMiss: true, Reason: r.WhyNotFresh()}
	}
	return Storage{Response: r, Shared: fresh, HitForMiss: !fresh}
}

// WhyNotFresh returns the reason that r needs validation on arrival.
func (r *Response) WhyNotFresh() string {
	switch {
	case r.control.noCache:
		return "no-cache"
	case r.lifetime <= 0 && !r.statesLifetime():
		return "no-lifetime"
	}
	return "stale"
}

// unfitExchange returns the reason this particular request or status prevents storage, or "". Later responses for the
// URL may still be storable.
func (p *Policy) unfitExchange(x Exchange) string {
	switch {
	case x.Method != http.MethodGet:
		return "method"
	case x.Status == http.StatusPartialContent:
		return "partial"
	case x.Status < 200, x.Status == http.StatusNotModified, x.Status == http.StatusPreconditionFailed,
		x.Status == http.StatusRequestedRangeNotSatisfiable, AboutRequest(x.Status) && p.opts.ErrorLifetime <= 0:
		return "request-status"
	case parseDemand(x.Request).noStore: // RFC 9111, section 5.2.1.5
		return "request-no-store"
	}
	return ""
}

// AboutRequest reports whether status is an error that may be specific to one request, caused by its user, its
// preconditions or a malformed field. Other errors, such as 404, depend only on the URL. Some origins set a lifetime on
// every response, including errors, so storing these would let one request poison the cache for all clients.
func AboutRequest(status int) bool {
	return status >= 400 && !slices.Contains([]int{
		http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone, http.StatusRequestURITooLong,
		http.StatusUnavailableForLegalReasons, http.StatusNotImplemented,
	}, status)
}

// forbidden returns the reason a response must not be stored (RFC 9111, section 3), or "" if it may be.
func (p *Policy) forbidden(c control, x Exchange) string {
	explicit := c.maxAge != absent || c.public || original(x.Header, "Expires") != nil && !c.targeted
	override := parseOverride(x.Header)
	switch {
	case override.NoStore, override.MaxLifetime != nil && *override.MaxLifetime == 0:
		return "rule"
	case c.mustUnderstand && !understood(x.Status):
		return "status"
	case c.noStore && !c.mustUnderstand: // must-understand overrides no-store (section 5.2.2.3)
		return "no-store"
	case c.private:
		return "private"
	case x.Header["Set-Cookie"] != nil && !c.sharesCookies():
		return "set-cookie"
	case !explicit && !override.AnyStatus && !Heuristic(x.Status):
		return "status"
	}
	return ""
}

// sharesCookies reports whether a response with Set-Cookie may be stored, which requires a directive aimed at shared
// caches. no-cache="Set-Cookie" and private="Set-Cookie" are not enough: servlet containers add them to every response
// that starts a session, whatever its body.
func (c control) sharesCookies() bool {
	return c.public || c.sharedMaxAge || c.targeted
}

// losesControl reports whether kept lacks a field of header that restricts reuse, as after private="Vary" or
// Connection: Cache-Control.
func losesControl(header, kept http.Header) bool {
	lost := func(name string) bool { return original(header, name) != nil && original(kept, name) == nil }
	return lost("Vary") || lost("Cache-Control") || lost("Expires") || slices.ContainsFunc(targetedFields, lost)
}

// stored returns the response to store for an exchange.
func (p *Policy) stored(status int, header http.Header, x Exchange) *Response {
	if parseDate(header["Date"]).IsZero() { // RFC 9110, section 6.6.1
		header["Date"] = []string{x.Received.UTC().Format(http.TimeFormat)}
	}
	return p.Restore(Head{
		Status:    status,
		Header:    header,
		Selecting: selectingFields(varyOf(header), x.Request),
		Requested: x.Requested,
		Received:  x.Received,
	})
}
