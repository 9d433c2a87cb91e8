package httpcache

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Options configures a [Policy]. The zero value follows the RFCs and treats cookies conservatively.
type Options struct {
	// Surrogate is this cache's device token in the legacy Surrogate-Control field (W3C Edge Architecture), as in
	// max-age=60;NAME. If set, Surrogate-Control overrides Cache-Control but not the targeted fields of RFC 9213.
	// Default: Surrogate-Control is ignored.
	Surrogate string
	// MaxLifetime bounds how long a response is used, fresh or stale, measured from the start of its fetch. Purges must
	// be retained for longer than this, or a purged response could be served again. Default: 29 days.
	MaxLifetime time.Duration
	// ErrorLifetime caps the explicit lifetime of error responses such as 400 or 503. A single malformed request from
	// any client can provoke such an error, which is then served to all other clients. Default: 0, so only errors that
	// depend on the URL alone, such as 404, are stored; see [AboutRequest].
	ErrorLifetime time.Duration
	// StaleIfError is how long a stale response may be served while the origin is unreachable (RFC 9111, section
	// 4.2.4). A stale-if-error directive in the response or request overrides it. Default: 5 minutes. A negative value
	// disables it.
	StaleIfError time.Duration
}

// Policy makes caching decisions. It is immutable and safe for concurrent use.
type Policy struct {
	opts     Options
	consumed []string // response fields that are addressed to this cache; stored, but not sent to clients
}

// New returns a Policy with the given options.
func New(opts Options) *Policy {
	if opts.MaxLifetime <= 0 {
		opts.MaxLifetime = 29 * 24 * time.Hour
	}
	opts.StaleIfError = cmp.Or(opts.StaleIfError, 5*time.Minute)
	consumed := append(TagFields(), "Klatch-Cache-Control", overrideField, gzipOfferedField)
	if opts.Surrogate != "" {
		consumed = append(consumed, "Surrogate-Control")
	}
	return &Policy{opts: opts, consumed: consumed}
}

// PrepareRequest modifies a request header before it is forwarded to the origin. If [Options].Surrogate is set, it
// advertises Surrogate-Control support by adding Surrogate-Capability.
func (p *Policy) PrepareRequest(header http.Header) {
	remove(header, sessionField, keyedField)
	if p.opts.Surrogate != "" {
		header.Add("Surrogate-Capability", p.opts.Surrogate+`="Surrogate/1.0"`)
	}
}

// PrepareResponse modifies a response header before it is sent to the client. It strips the fields addressed to this
// cache: purge tags, Klatch-Cache-Control and, if [Options].Surrogate is set, Surrogate-Control. Call it after
// [Policy.Store].
func (p *Policy) PrepareResponse(header http.Header) {
	maps.DeleteFunc(header, func(name string, _ []string) bool { return p.consumes(name) })
}

// consumes reports whether a response field is addressed to this cache.
func (p *Policy) consumes(name string) bool {
	return slices.Contains(p.consumed, name) || strings.HasPrefix(name, pinPrefix)
}
