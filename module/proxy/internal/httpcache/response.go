package httpcache

import (
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
)

// Head is the serializable form of a stored response, excluding the body. [Policy.Restore] converts it back to a
// [Response].
type Head struct {
	Status int
	// Header holds the stored fields. It excludes hop-by-hop fields and those the origin marked as not storable.
	Header http.Header
	// Selecting holds the request fields listed in Vary. [Response.VariesByCredentials] reports whether they identify a
	// user.
	Selecting http.Header
	// Requested and Received are the local times at which the request was sent and the response header arrived.
	Requested, Received time.Time
}

// Response is a stored response without its body, created by [Policy.Store] or [Policy.Restore]. It is immutable and
// safe for concurrent use; callers must not modify its header.
type Response struct {
	Head
	// Groups lists the response's cache groups (RFC 9875). Group names are scoped to the origin.
	Groups []string
	// Tags lists the response's purge tags, from the fields in [TagFields].
	Tags []string

	policy     *Policy
	control    control
	shared     Credentials   // strongest credentials it may be served to
	initialAge time.Duration // corrected_initial_age of RFC 9111, section 4.2.3
	lifetime   time.Duration
	limit      time.Duration // MaxLifetime or ErrorLifetime, measured from Requested
	date       time.Time     // Date, or Received if there is none
	modified   time.Time     // Last-Modified, or zero
	etag       string
	vary       []selector
	once       bool                     // valid only for the request that fetched it
	fields     []field                  // the subset of Header sent to clients
	numbers    *atomic.Pointer[numbers] // cached from the last hit

	compressible bool // see allowsGzip
}

// field is a response header field. The values slice has no spare capacity, so append copies it.
type field struct {
	name   string
	values []string
}

// Restore rebuilds a Response from its Head, for example after a restart. The lifetime is recomputed with p's options,
// even if a different policy stored the response. The Response retains head's maps, which must not be modified
// afterwards.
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
	r.lifetime = min(freshnessLifetime(r.control, head.Status, head.Header, r.date), r.limit)
	r.shared = r.audience()
	r.override()
	r.vary, r.once = selectors(r.Vary(), head.Selecting)
	r.compressible = r.allowsGzip()
	sent := head.Header
	if r.compressible {
		sent = maps.Clone(sent)
		r.AddVary(sent)
	}
	for name, values := range sent {
		if name != "Age" && name != "Content-Length" && !p.consumes(name) {
			r.fields = append(r.fields, field{name: name, values: slices.Clip(values)})
		}
	}
	return r
}

// Expire returns a copy of r that becomes stale at now. Any stale windows (RFC 5861) also start at now.
func (r *Response) Expire(now time.Time) *Response {
	expired := *r
	expired.lifetime = min(r.lifetime, r.Age(now))
	return &expired
}

// Age returns how long ago the origin generated or last validated the response (RFC 9111, section 4.2.3).
func (r *Response) Age(now time.Time) time.Duration {
	return r.initialAge + max(0, clock.Elapsed(r.Received, now))
}

// TTL returns the remaining freshness lifetime, which is negative if r is stale.
func (r *Response) TTL(now time.Time) time.Duration { return r.lifetime - r.Age(now) }

// KeepFor returns how long to retain the response, measured from Received. This includes the period in which it can be
// served stale (RFC 5861) or revalidated. It returns 0 if the response must not be stored.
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

// expired reports whether r has outlived MaxLifetime and can no longer be used, even stale.
func (r *Response) expired(now time.Time) bool { return clock.Elapsed(r.Requested, now) > r.limit }

// Size returns the approximate memory footprint of r in bytes, excluding the body.
func (r *Response) Size() int {
	const perField, fixed = 96, 512 // per-field map and slice overhead; the struct and its maps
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

// hasValidator reports whether r has an ETag or Last-Modified.
func (r *Response) hasValidator() bool { return r.etag != "" || !r.modified.IsZero() }
