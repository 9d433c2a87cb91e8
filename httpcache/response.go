package httpcache

import (
	"net/http"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
)

// Head is a stored response without its body. It has only plain values, so you can write it in any encoding. [Policy.Restore]
// turns a Head into a [Response] again.
type Head struct {
	Status int
	// Header has the stored fields. Fields that concern only one connection are left out, and so are fields that the origin
	// forbids to store.
	Header http.Header
	// Selecting has the fields of the request that Vary names. [Response.VariesByCredentials] reports whether they identify a user.
	Selecting http.Header
	// Requested is when the request was sent, and Received when the header of the response arrived, by this cache's clock.
	Requested, Received time.Time
}

// Response is a stored response without its body. [Policy.Store] and [Policy.Restore] make it. It is immutable and safe for
// concurrent use. Do not change its header.
type Response struct {
	Head
	// Groups are the cache groups of the response (RFC 9875). The same name at another origin is another group.
	Groups []string
	// Tags are the tags of the response, from Surrogate-Key and Cache-Tag. A purge can remove all responses with a given tag.
	Tags []string

	policy     *Policy // the policy that made this response
	control    control
	shared     Credentials   // the strongest credentials that a request may have to get this response
	initialAge time.Duration // corrected_initial_age of RFC 9111, section 4.2.3
	lifetime   time.Duration
	limit      time.Duration // MaxLifetime or ErrorLifetime of the policy, counted from Requested
	date       time.Time     // Date, or Received if there is none
	modified   time.Time     // Last-Modified, or zero
	etag       string
	vary       []selector
	once       bool                     // the response answers only the request for which it was fetched
	fields     []field                  // the part of Header that clients get
	numbers    *atomic.Pointer[numbers] // of the last answer
}

// field is one header field of an answer. The slice of values has no spare capacity, so appending to it makes a copy.
type field struct {
	name   string
	values []string
}

// Restore makes a response from its head, for example after a restart. It computes the lifetime by the options of this policy,
// even if another policy has stored the response. Do not change the head afterwards, because the response uses the same maps.
func (p *Policy) Restore(head Head) *Response {
	r := &Response{
		Head:     head,
		numbers:  new(atomic.Pointer[numbers]),
		Groups:   groups(head.Header["Cache-Groups"]),
		Tags:     tags(head.Header),
		policy:   p,
		control:  p.control(head.Header),
		date:     parseDate(head.Header["Date"]),
		modified: parseDate(head.Header["Last-Modified"]),
		etag:     trim(head.Header.Get("Etag")),
		limit:    p.opts.MaxLifetime,
	}
	if r.date.IsZero() {
		r.date = head.Received
	}
	if AboutRequest(head.Status) {
		r.limit = min(r.limit, p.opts.ErrorLifetime)
	}
	r.initialAge = initialAge(head.Header, r.date, head.Requested, head.Received)
	r.lifetime = min(p.lifetime(r.control, head.Status, head.Header, r.date), r.limit)
	r.shared = r.audience()
	r.vary, r.once = p.selectors(head.Header["Vary"], head.Selecting)
	for name, values := range head.Header {
		if name != "Age" && name != "Content-Length" && (name != "Surrogate-Control" || p.opts.Surrogate == "") {
			r.fields = append(r.fields, field{name: name, values: values[:len(values):len(values)]})
		}
	}
	return r
}

// Expire returns a copy of the response that is stale from now on. The origin may allow the use of stale responses for some
// time (RFC 5861). This time also begins now.
func (r *Response) Expire(now time.Time) *Response {
	expired := *r
	expired.lifetime = min(r.lifetime, r.Age(now))
	return &expired
}

// Age returns how long ago the origin generated or last validated the response (RFC 9111, section 4.2.3).
func (r *Response) Age(now time.Time) time.Duration {
	return r.initialAge + max(0, clock.Elapsed(r.Received, now))
}

// TTL returns how long the response is still fresh. It is negative if the response is stale.
func (r *Response) TTL(now time.Time) time.Duration { return r.lifetime - r.Age(now) }

// KeepFor returns how long to keep the response in the cache, counted from Received. This includes the time in which the
// response is stale, but may still be used (RFC 5861) or validated. The result is 0 for a response that must not be stored.
func (r *Response) KeepFor() time.Duration {
	if r.once {
		return 0
	}
	stale := max(r.control.staleWhileRevalidate, r.control.staleIfError, 0)
	if r.hasValidator() {
		stale = max(stale, r.lifetime, time.Hour)
	}
	return max(0, min(max(0, r.lifetime-r.initialAge)+stale, r.limit-r.Received.Sub(r.Requested)))
}

// expired reports whether the response is older than MaxLifetime, so that it must not be used at all.
func (r *Response) expired(now time.Time) bool { return clock.Elapsed(r.Requested, now) > r.limit }

// Size returns roughly how many bytes of memory the response takes, without its body.
func (r *Response) Size() int {
	const perField, fixed = 96, 512 // map entry, slice headers and strings of a field; the struct and its maps
	size := fixed
	for _, header := range []http.Header{r.Header, r.Selecting} {
		for name, values := range header {
			size += perField + len(name)
			for _, value := range values {
				size += len(value)
			}
		}
	}
	return size
}

// hasValidator reports whether the response has an entity tag or Last-Modified, by which the origin can validate it.
func (r *Response) hasValidator() bool { return r.etag != "" || !r.modified.IsZero() }
