package httpcache

import (
	"net/http"
	"strings"
	"time"
)

// demand holds the request's cache directives (RFC 9111, section 5.2.1).
type demand struct {
	noCache, noStore, onlyIfCached           bool
	maxAge, minFresh, maxStale, staleIfError time.Duration // absent if the directive is missing
}

// parseDemand parses Cache-Control, falling back to Pragma (RFC 9111, section 5.4). It does not allocate for typical
// browser requests.
func parseDemand(request http.Header) demand {
	d := demand{maxAge: absent, minFresh: absent, maxStale: absent, staleIfError: absent}
	if lines := request["Cache-Control"]; len(lines) > 0 {
		eachDirective(lines, d.apply)
	} else {
		eachDirective(request["Pragma"], func(pragma directive) {
			d.noCache = d.noCache || strings.EqualFold(pragma.name, "no-cache")
		})
	}
	return d
}

func (d *demand) apply(one directive) {
	switch strings.ToLower(one.name) {
	case "no-cache":
		d.noCache = true
	case "no-store":
		d.noStore = true
	case "only-if-cached":
		d.onlyIfCached = true
	case "max-age":
		setOnce(&d.maxAge, one)
	case "min-fresh":
		setOnce(&d.minFresh, one)
	case "stale-if-error":
		setOnce(&d.staleIfError, one)
	case "max-stale":
		if one.value == "" { // without a value, any age is accepted (RFC 9111, section 5.2.1.2)
			d.maxStale = longest
		}
		setOnce(&d.maxStale, one)
	}
}
