package caching

import (
	"net/http"
	"strings"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

// hop identifies this proxy in the Via and Cache-Status fields.
type hop struct {
	name        string   // cache name in Cache-Status
	via         string   // Via entry for requests, used for loop detection
	responseVia []string // Via field for responses
	details     bool     // see Options.Details
}

func newHop(node string, details bool) *hop {
	name := "klatch"
	if details {
		name += "-" + node
	}
	return &hop{name: name, via: "1.1 klatch-" + node, responseVia: []string{"1.1 " + name}, details: details}
}

// visits counts the occurrences of this node in the Via field.
func (h *hop) visits(header http.Header) (visits int) {
	for _, line := range header["Via"] {
		visits += strings.Count(line+",", h.via+",")
	}
	return visits
}

// addStatus adds this cache to the Cache-Status and Via fields of a response (RFC 9211; RFC 9110, section 7.6.3).
func (h *hop) addStatus(header http.Header, status httpcache.Status) {
	status.Cache = h.name
	if !h.details {
		status.Detail = ""
	}
	header["Cache-Status"] = appendCopy(header["Cache-Status"], status.String())
	header["Via"] = h.appendVia(header["Via"])
}

// appendVia adds this cache to a Via field. The result is shared and must not be modified.
func (h *hop) appendVia(values []string) []string {
	if len(values) == 0 {
		return h.responseVia
	}
	return appendCopy(values, h.responseVia[0])
}

// appendCopy appends value to a copy of values, which may be shared with other responses.
func appendCopy(values []string, value string) []string {
	return append(values[:len(values):len(values)], value)
}

// hitStatus caches the Cache-Status field for all hits within one second.
type hitStatus struct {
	ttl    time.Duration // in whole seconds
	values []string
	at     time.Time // time of the first such hit
}

func (h *hop) hitStatus(o *object, ttl time.Duration, now time.Time) []string {
	ttl = ttl.Truncate(time.Second)
	known := o.status.Load()
	if known == nil || known.ttl != ttl {
		status := httpcache.Status{Cache: h.name, TTL: ttl, HasTTL: true}
		known = &hitStatus{ttl, appendCopy(o.Header["Cache-Status"], status.String()), now}
		o.status.Store(known)
	}
	return known.values
}
