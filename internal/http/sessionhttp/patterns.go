package sessionhttp

import (
	"fmt"
	"net/http"

	"klatch/internal/sessiondb"
)

// Patterns match requests using [http.ServeMux] syntax: "/cart/", "GET /", "POST /checkout/{step}".
//
// A path has several encodings, and some applications treat /order%2F7 as /order/7. Both the raw and the decoded path
// are therefore matched, so that a client cannot bypass a lock by escaping the path.
type Patterns []*http.ServeMux

// ParsePatterns parses patterns. It returns ErrInvalid if one is malformed.
func ParsePatterns(patterns ...string) (Patterns, error) {
	// Use one mux per pattern, because a single mux rejects overlapping patterns.
	muxes := make(Patterns, len(patterns))
	for i, pattern := range patterns {
		muxes[i] = http.NewServeMux()
		if err := handle(muxes[i], pattern); err != nil {
			return nil, err
		}
	}
	return muxes, nil
}

// MayMatch reports whether the raw or the decoded path matches. Use it for [Policy.Exclusive].
func (p Patterns) MayMatch(r *http.Request) bool {
	return p.match(r) || r.URL.RawPath != "" && p.match(decoded(r))
}

// MustMatch reports whether both the raw and the decoded path match. Use it for [Policy.ReadOnly].
func (p Patterns) MustMatch(r *http.Request) bool {
	return p.match(r) && (r.URL.RawPath == "" || p.match(decoded(r)))
}

func (p Patterns) match(r *http.Request) bool {
	for _, mux := range p {
		if _, pattern := mux.Handler(r); pattern != "" {
			return true
		}
	}
	return false
}

// decoded returns a copy of the request that has only the decoded path.
func decoded(r *http.Request) *http.Request {
	again, target := *r, *r.URL
	target.RawPath = ""
	again.URL = &target
	return &again
}

// handle registers a pattern, converting the panic of http.ServeMux on a malformed pattern into an error.
func handle(mux *http.ServeMux, pattern string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: request pattern %.100q (examples: /cart/, GET /): %v", sessiondb.ErrInvalid,
				pattern, p)
		}
	}()
	mux.Handle(pattern, http.NotFoundHandler())
	return nil
}
