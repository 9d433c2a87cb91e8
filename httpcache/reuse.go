package httpcache

import (
	"net/http"
	"slices"
	"time"
)

// Action says how to answer a request.
type Action uint8

const (
	// Fetch: send the request to the origin.
	Fetch Action = iota
	// Use: answer with the stored response.
	Use
	// UseAndRefresh: answer with the stored response although it is stale, and validate it in the background (RFC 5861).
	UseAndRefresh
	// Validate: send the request to the origin with the header from [Conditional], to find out whether the stored response is
	// still valid. Keep the stored response until then: if the origin fails, [Policy.OnError] may allow to use it.
	Validate
	// Refuse: answer 504, and do not ask the origin.
	Refuse
)

// Decision is the result of [Policy.Reuse].
type Decision struct {
	Action Action
	// Forward is the reason why the stored response cannot be used without the origin. It is empty if the stored response can
	// be used.
	Forward Forward
	// TTL is how long the stored response is still fresh. It is negative if the response is stale.
	TTL time.Duration
}

// Reuse decides how to answer a request (RFC 9111, section 4). Stored is the response that [Select] has returned for it, or nil.
// Reuse does not allocate.
func (p *Policy) Reuse(method string, request http.Header, stored *Response, now time.Time) Decision {
	if method != http.MethodGet && method != http.MethodHead {
		return Decision{Forward: Method}
	}
	asked := parseDemand(request)
	d := Decision{Forward: URIMiss}
	if stored != nil {
		d = stored.decide(asked, now)
	}
	if asked.onlyIfCached && d.Action != Use && d.Action != UseAndRefresh {
		d.Action = Refuse // RFC 9111, section 5.2.1.7
	}
	return d
}

// decide is Reuse for a stored response that matches the request.
func (r *Response) decide(asked demand, now time.Time) Decision {
	age := r.Age(now)
	d := Decision{Action: Use, TTL: r.lifetime - age}
	if d.TTL <= 0 && r.expired(now) {
		return Decision{Forward: Miss, TTL: d.TTL}
	}
	switch {
	case asked.noCache:
		d.Forward = Request
	case r.control.noCache:
		d.Forward = Stale
	case d.TTL > 0:
		// When a user reloads a page, browsers send max-age=0. An immutable response needs no validation then (RFC 8246, section 2.1).
		if tooOld := asked.maxAge != absent && age > asked.maxAge; tooOld && !r.control.immutable || d.TTL < asked.minFresh {
			d.Forward = Request
		}
	case r.control.mustValidate():
		d.Forward = Stale
	case asked.maxStale != absent && -d.TTL <= asked.maxStale && (asked.maxAge == absent || age <= asked.maxAge):
	case r.refreshes(now) && asked.maxAge == absent && asked.minFresh == absent:
		d.Action = UseAndRefresh
	default:
		d.Forward = Stale
	}
	if d.Forward != "" {
		d.Action = Validate
	}
	return d
}

// refreshes reports whether the stale response may still be used while the cache validates it in the background (RFC 5861,
// section 3).
func (r *Response) refreshes(now time.Time) bool {
	return !r.control.mustValidate() && -r.TTL(now) < r.control.staleWhileRevalidate
}

// OnError decides how to answer a request when the origin has failed. Status is the status of its response, or 0 if there was no
// usable response. Stored is the stale response, or nil. The result is one of these:
//
//   - Use: answer with the stored response (RFC 5861, section 4; RFC 9111, section 4.2.4).
//   - Refuse: answer 504, because the origin forbids to use the stored response without validation.
//   - Fetch: pass on the origin's error, or answer 502 or 504 if there was no response.
func (p *Policy) OnError(request http.Header, stored *Response, status int, now time.Time) Action {
	if stored == nil || stored.expired(now) || status != 0 && !failed(status) {
		return Fetch
	}
	if stored.control.mustValidate() && (stored.control.noCache || stored.TTL(now) <= 0) {
		if status != 0 {
			return Fetch
		}
		return Refuse
	}
	window := stored.control.staleIfError
	if window == absent {
		window = parseDemand(request).staleIfError
	}
	if window == absent && status == 0 {
		window = p.opts.StaleIfError
	}
	if window > 0 && -stored.TTL(now) <= window {
		return Use
	}
	return Fetch
}

// failed reports whether a stale response may be used instead of a response with this status (RFC 5861, section 4).
func failed(status int) bool {
	return slices.Contains([]int{500, 502, 503, 504}, status)
}
