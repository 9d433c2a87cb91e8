package sessionhttp

import (
	"fmt"
	"net/http"
	"strings"

	"klatch/internal/sessiondb"
)

// Patterns match requests using [http.ServeMux] syntax: "/cart/", "GET /", "POST /checkout/{step}".
//
// A path has several encodings, and some applications treat /order%2F7 as /order/7. Both the raw and the decoded path
// are therefore matched, so that a client cannot bypass a lock by escaping the path.
type Patterns []pattern

// pattern has its own mux, because a single mux rejects overlapping patterns.
type pattern struct {
	text string
	mux  *http.ServeMux
}

// ParsePatterns parses patterns. It returns ErrInvalid if one is malformed.
func ParsePatterns(texts ...string) (Patterns, error) {
	patterns := make(Patterns, len(texts))
	for i, text := range texts {
		patterns[i] = pattern{text, http.NewServeMux()}
		if err := handle(patterns[i].mux, text); err != nil {
			return nil, err
		}
	}
	return patterns, nil
}

// String returns the patterns as the value of a setting.
func (p Patterns) String() string {
	texts := make([]string, len(p))
	for i, pattern := range p {
		texts[i] = pattern.text
	}
	return strings.Join(texts, ",")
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
	for _, pattern := range p {
		if _, matched := pattern.mux.Handler(r); matched != "" {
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
