package httpcache

import (
	"cmp"
	"net/http"
	"net/textproto"
	"slices"
	"time"
)

// Options are the operator's choices. The zero value follows the RFCs, and is careful with cookies.
type Options struct {
	// Targets are response fields that override Cache-Control. If several are present, the first valid one in this list is used
	// (RFC 9213, section 2.2). Origins use these fields for directives to this cache. Default: Klatch-Cache-Control, then
	// CDN-Cache-Control.
	Targets []string
	// Surrogate is the name of this cache in the older field Surrogate-Control (W3C Edge Architecture), as in max-age=60;NAME.
	// If Surrogate is set, Surrogate-Control overrides Cache-Control, but not the fields in Targets. Default: Surrogate-Control
	// is ignored.
	Surrogate string
	// ShareCookies stores Set-Cookie like any other field, as RFC 9111, section 7.3, permits. By default, Set-Cookie is not
	// stored, and only the client whose request went to the origin gets the cookie. The rest of such a response is stored only
	// if it has public, s-maxage or a targeted field. The reason: many frameworks set session cookies on pages that look
	// cacheable.
	ShareCookies bool
	// IgnoreCookies lists cookies that do not identify the user, such as _ga*. Each element is a name, or a pattern as in
	// [path.Match]. These cookies do not count as [Credentials], and Vary: Cookie ignores them. Default: none.
	IgnoreCookies []string
	// MaxLifetime is the longest time for which a response is used, counted from the start of its fetch. This includes the time
	// in which the response is stale. Remember purges for longer than MaxLifetime. Otherwise a purged response could be used
	// again. Default: 29 days.
	MaxLifetime time.Duration
	// MaxHeuristic is the longest lifetime that the policy guesses from Last-Modified. It guesses if the origin gives no
	// lifetime. Default: 1 day.
	MaxHeuristic time.Duration
	// DefaultLifetime is the lifetime of responses with neither a lifetime nor Last-Modified. Set it only if you purge
	// responses when they change at the origin. Default: 0, so such responses are validated before each use.
	DefaultLifetime time.Duration
	// ErrorLifetime is the longest time for which errors such as 400 or 503 are used if the origin gives them a lifetime. One odd
	// request of a stranger can provoke such an error, and all other clients then get it for this time. Default: 0, so that only
	// errors about the URL are stored, such as 404; see [AboutRequest].
	ErrorLifetime time.Duration
	// StaleIfError is how long a stale response may be used while the origin does not answer at all (RFC 9111, section 4.2.4). If the
	// response or the request has stale-if-error, StaleIfError is ignored. Default: 5 minutes. Negative: never.
	StaleIfError time.Duration
}

// Policy makes the decisions of one cache. It is immutable and safe for concurrent use.
type Policy struct{ opts Options }

// New returns a policy with these options.
func New(opts Options) *Policy {
	if opts.Targets == nil {
		opts.Targets = []string{"Klatch-Cache-Control", "CDN-Cache-Control"}
	}
	opts.Targets = slices.Clone(opts.Targets)
	for i, name := range opts.Targets {
		opts.Targets[i] = textproto.CanonicalMIMEHeaderKey(name)
	}
	if opts.MaxLifetime <= 0 {
		opts.MaxLifetime = 29 * 24 * time.Hour
	}
	if opts.MaxHeuristic <= 0 {
		opts.MaxHeuristic = 24 * time.Hour
	}
	opts.DefaultLifetime = max(opts.DefaultLifetime, 0)
	opts.StaleIfError = cmp.Or(opts.StaleIfError, 5*time.Minute)
	return &Policy{opts}
}

// PrepareRequest changes the header of a request before it goes to the origin. From GET and HEAD requests, it removes the
// cookies that [Options].IgnoreCookies names, so that no stored response depends on them. If [Options].Surrogate is set, it
// adds Surrogate-Capability, so that the origin knows that it can send Surrogate-Control.
func (p *Policy) PrepareRequest(method string, header http.Header) {
	if p.opts.Surrogate != "" {
		header.Add("Surrogate-Capability", p.opts.Surrogate+`="Surrogate/1.0"`)
	}
	lines := header["Cookie"]
	if len(p.opts.IgnoreCookies) == 0 || lines == nil || method != http.MethodGet && method != http.MethodHead {
		return
	}
	if identifying := p.identifyingCookies(lines); identifying != "" {
		header["Cookie"] = []string{identifying}
	} else {
		delete(header, "Cookie")
	}
}

// PrepareResponse changes the header of an origin's response before it goes to the client. If [Options].Surrogate is set, it
// removes Surrogate-Control, which is for this cache only. Call PrepareResponse after [Policy.Store].
func (p *Policy) PrepareResponse(header http.Header) {
	if p.opts.Surrogate != "" {
		delete(header, "Surrogate-Control")
	}
}
