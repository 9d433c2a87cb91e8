package httpcache

import (
	"cmp"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Override is a correction of a response's caching directives by the operator of the cache. It changes how long a
// response is used, but never widens its audience: private, no-store, no-cache, Set-Cookie and the request's
// [Credentials] keep their effect. Durations are whole seconds, and nil leaves the origin's value.
type Override struct {
	// NoStore prohibits storing the response.
	NoStore bool
	// Lifetime replaces the freshness lifetime. DefaultLifetime replaces only a heuristic one. MaxLifetime caps it;
	// 0 prohibits storing, since a 304 for one visitor could release a body or field that was stored for another.
	Lifetime, DefaultLifetime, MaxLifetime *time.Duration
	// AnyStatus applies Lifetime and DefaultLifetime also to a status that is not heuristically cacheable, such as 302.
	AnyStatus bool
	// StaleWhileRevalidate and StaleIfError replace the directives of RFC 5861.
	StaleWhileRevalidate, StaleIfError *time.Duration
	// Tags are added to [Response].Tags. They must not contain commas, quotes or whitespace.
	Tags []string
	// Pin lists the canonical names of fields that are about to be changed for clients. The cache follows the present
	// Cache-Control and Expires all the same, and [Response.Updated] restores all of them.
	Pin []string
}

// These fields are stored with a response, but never sent to clients.
const (
	overrideField = "Klatch-Override"
	pinPrefix     = "Klatch-Origin-" // followed by the name of a pinned field; the value is empty if that was absent
)

// Apply records o in a response header, before it is passed to the [Policy]. [Policy.PrepareResponse] removes it again.
func (o Override) Apply(header http.Header) {
	var directives []string
	if o.NoStore {
		directives = append(directives, "no-store")
	}
	if o.AnyStatus {
		directives = append(directives, "any-status")
	}
	add := func(name string, d *time.Duration) {
		if d != nil {
			directives = append(directives, name+"="+strconv.FormatInt(int64(*d/time.Second), 10))
		}
	}
	add("ttl", o.Lifetime)
	add("default-ttl", o.DefaultLifetime)
	add("max-ttl", o.MaxLifetime)
	add("stale-while-revalidate", o.StaleWhileRevalidate)
	add("stale-if-error", o.StaleIfError)
	for _, tag := range o.Tags {
		directives = append(directives, "tag="+tag)
	}
	if directives != nil {
		header[overrideField] = []string{strings.Join(directives, ",")}
	}
	for _, name := range o.Pin {
		header[pinPrefix+name] = header[name]
		if header[name] == nil {
			header[pinPrefix+name] = []string{""}
		}
	}
}

// parseOverride returns the override recorded in header, except for Pin.
func parseOverride(header http.Header) (o Override) {
	eachDirective(header[overrideField], func(d directive) {
		switch d.name {
		case "no-store":
			o.NoStore = true
		case "any-status":
			o.AnyStatus = true
		case "ttl":
			o.Lifetime = new(d.seconds())
		case "default-ttl":
			o.DefaultLifetime = new(d.seconds())
		case "max-ttl":
			o.MaxLifetime = new(d.seconds())
		case "stale-while-revalidate":
			o.StaleWhileRevalidate = new(d.seconds())
		case "stale-if-error":
			o.StaleIfError = new(d.seconds())
		case "tag":
			o.Tags = append(o.Tags, d.value)
		}
	})
	return o
}

// original returns a field as the origin sent it, or nil.
func original(header http.Header, name string) []string {
	switch pinned := header[pinPrefix+name]; {
	case pinned == nil:
		return header[name]
	case len(pinned) == 1 && pinned[0] == "":
		return nil
	default:
		return pinned
	}
}

// override applies the override in r's header. The audience must be set already, since it depends only on the origin.
func (r *Response) override() {
	o := parseOverride(r.Header)
	lifetime := o.Lifetime
	if !r.statesLifetime() {
		lifetime = cmp.Or(lifetime, o.DefaultLifetime)
	}
	if lifetime != nil && (o.AnyStatus || Heuristic(r.Status)) {
		r.lifetime = min(*lifetime, r.limit)
	}
	if o.MaxLifetime != nil {
		r.lifetime = min(r.lifetime, *o.MaxLifetime)
	}
	if o.StaleWhileRevalidate != nil {
		r.control.staleWhileRevalidate = *o.StaleWhileRevalidate
	}
	if o.StaleIfError != nil {
		r.control.staleIfError = *o.StaleIfError
	}
	r.Tags = append(r.Tags, o.Tags...)
}

// Updated returns the header that results from updating r with the header of a newer, bodiless response. It is free of
// r's [Override], so that a new one can be computed from it.
func (r *Response) Updated(newer http.Header) http.Header {
	header := maps.Clone(r.Header)
	for pin := range r.Header {
		if name, ok := strings.CutPrefix(pin, pinPrefix); ok {
			remove(header, pin, name)
			if values := original(r.Header, name); values != nil {
				header[name] = values
			}
		}
	}
	remove(header, "Age", "Date", overrideField) // specific to the old response
	for pin := range newer {
		if name, ok := strings.CutPrefix(pin, pinPrefix); ok {
			delete(header, name) // if newer lacks it, it was removed on purpose
		}
	}
	maps.Copy(header, newer)
	return header
}
