package httpcache

import (
	"net/http"
	"slices"
	"time"
)

// Action specifies how to handle a request.
type Action uint8

const (
	// Fetch forwards the request to the origin.
	Fetch Action = iota
	// Use serves the stored response.
	Use
	// UseAndRefresh serves the stale response and revalidates it in the background (RFC 5861).
	UseAndRefresh
	// Validate revalidates the stored response with the origin, using the header from [Conditional]. Keep the stored
	// response meanwhile: [Policy.OnError] may allow serving it if the origin fails.
	Validate
	// Refuse responds with 504 without contacting the origin.
	Refuse
)

// Decision is the result of [Policy.Reuse].
type Decision struct {
	Action Action
	// Forward is the reason for contacting the origin. It is empty on a hit.
	Forward Forward
	// TTL is the remaining freshness lifetime, negative if the response is stale.
	TTL time.Duration
}

// Reuse decides how to handle a request (RFC 9111, section 4). Stored is the result of [Select] and may be nil. Reuse
// does not allocate.
func (p *Policy) Reuse(method string, request http.Header, stored *Response, now time.Time) Decision {
	if method != http.MethodGet && method != http.MethodHead {
		return Decision{Forward: Method}
	}
	requested := parseDemand(request)
	d := Decision{Forward: URIMiss}
	if stored != nil {
		d = stored.decide(requested, now)
	}
	if requested.onlyIfCached && d.Action != Use && d.Action != UseAndRefresh {
		d.Action = Refuse // RFC 9111, section 5.2.1.7
	}
	return d
}

// decide implements Reuse for a matching stored response.
func (r *Response) decide(requested demand, now time.Time) Decision {
	age := r.Age(now)
	d := Decision{Action: Use, TTL: r.lifetime - age}
	if d.TTL <= 0 && r.expired(now) {
		return Decision{Forward: Miss, TTL: d.TTL}
	}
	switch {
	case requested.noCache:
		d.Forward = Request
	case r.control.noCache:
		d.Forward = Stale
	case d.TTL > 0:
		// Browsers send max-age=0 on reload. Immutable responses skip that revalidation (RFC 8246, section 2.1).
		tooOld := requested.maxAge != absent && age > requested.maxAge
		if tooOld && !r.control.immutable || d.TTL < requested.minFresh {
			d.Forward = Request
		}
	case r.control.mustValidate():
		d.Forward = Stale
	// An origin that gives no lifetime wants to see each request, for example to check that a signed link is still
	// valid. A client cannot waive that.
	case requested.maxStale != absent && -d.TTL <= requested.maxStale && !r.control.limitsStale() && r.lifetime > 0 &&
		(requested.maxAge == absent || age <= requested.maxAge):
	case r.refreshes(now) && requested.maxAge == absent && requested.minFresh == absent:
		d.Action = UseAndRefresh
	default:
		d.Forward = Stale
	}
	if d.Forward != "" {
		d.Action = Validate
	}
	return d
}

// refreshes reports whether r is within its stale-while-revalidate window (RFC 5861, section 3).
func (r *Response) refreshes(now time.Time) bool {
	return !r.control.mustValidate() && -r.TTL(now) < r.control.staleWhileRevalidate
}

// OnError decides how to handle a request after an origin failure. Status is the origin's status code, or 0 if there
// was no usable response. Stored is the stale response, or nil. The result is one of:
//
//   - Use: serve the stored response (RFC 5861, section 4; RFC 9111, section 4.2.4).
//   - Refuse: respond with 504, because the stored response must be revalidated.
//   - Fetch: relay the origin's error, or respond with 502 or 504 if there was no response.
func (p *Policy) OnError(request http.Header, stored *Response, status int, now time.Time) Action {
	if stored == nil || stored.expired(now) || status != 0 && !failed(status) {
		return Fetch
	}
	c, staleFor := &stored.control, -stored.TTL(now)
	window := c.staleIfError
	if c.noCache || staleFor >= 0 && (c.mustValidate() || c.limitsStale() && (window <= 0 || staleFor > window)) {
		if status != 0 {
			return Fetch
		}
		return Refuse
	}
	if window == absent {
		window = parseDemand(request).staleIfError
	}
	if window == absent && status == 0 {
		window = p.opts.StaleIfError
	}
	if window > 0 && staleFor <= window {
		return Use
	}
	return Fetch
}

// failed reports whether status counts as an error for stale-if-error (RFC 5861, section 4).
func failed(status int) bool {
	return slices.Contains([]int{500, 502, 503, 504}, status)
}
