package session

import (
	"fmt"
	"net/http"
)

// Locking says whether requests that change one session run in parallel.
type Locking uint8

const (
	// DefaultLocking uses the setting of the manager.
	DefaultLocking Locking = iota
	// Optimistic lets requests run in parallel. Each save merges its changes.
	Optimistic
	// Exclusive lets only one request of a session run at a time, on all nodes. See [Lease].
	Exclusive
)

// Patterns match requests as [http.ServeMux] does: "/cart/", "GET /", "POST /checkout/{step}".
//
// A client can write one path in several ways, and some programs read /order%2F7 as /order/7. So each path is compared twice: in
// its original form, and decoded. Then a client cannot avoid a lock by another spelling.
type Patterns []*http.ServeMux

// ParsePatterns reads patterns. It fails with ErrInvalid for a malformed one.
func ParsePatterns(patterns ...string) (Patterns, error) {
	// Each pattern has its own mux, because one mux for all would refuse patterns that overlap.
	muxes := make(Patterns, len(patterns))
	for i, pattern := range patterns {
		muxes[i] = http.NewServeMux()
		if err := handle(muxes[i], pattern); err != nil {
			return nil, err
		}
	}
	return muxes, nil
}

// MayMatch reports whether at least one form of the path matches: the original or the decoded one. Use it for
// [MiddlewareOptions.Exclusive].
func (p Patterns) MayMatch(r *http.Request) bool {
	return p.match(r) || r.URL.RawPath != "" && p.match(decoded(r))
}

// MustMatch reports whether both forms of the path match: the original and the decoded one. Use it for
// [MiddlewareOptions.ReadOnly].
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

// handle registers a pattern. For a malformed pattern it returns an error, although http.ServeMux panics.
func handle(mux *http.ServeMux, pattern string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: pattern of requests %.100q: use such as /cart/ or GET /: %v", ErrInvalid, pattern, p)
		}
	}()
	mux.Handle(pattern, http.NotFoundHandler())
	return nil
}
