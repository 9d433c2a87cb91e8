package sessionhttp

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"klatch/internal/sessiondb/rules"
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

var (
	// knownMethod matches the methods of RFC 9110 that an application handles, PATCH, QUERY, PURGE and WebDAV's.
	knownMethod = regexp.MustCompile(
		`^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|QUERY|PURGE|PROPFIND|PROPPATCH|MKCOL|COPY|MOVE|LOCK|UNLOCK|REPORT)?$`)
	// plausibleHost tells a host from the start of a path, as in "cart/add", and from a method, as in "POST/cart".
	plausibleHost = regexp.MustCompile(`^(|localhost|[\w-]+(\.[\w-]+)+)$`)
	// foreignSyntax finds what ServeMux would take literally: another router's pattern, a query, a list, or a path that
	// it would have cleaned.
	foreignSyntax = regexp.MustCompile(`[*<\[(|\\]|/:|[$\s]$|[?#]|[,; ]/|//|/\.\.?(/|$)`)
)

// ParsePatterns parses patterns. It returns ErrInvalid if one is malformed or would match no request, as Gin's
// "/cart/:id" would.
func ParsePatterns(texts ...string) (Patterns, error) {
	patterns := make(Patterns, len(texts))
	for i, text := range texts {
		patterns[i] = pattern{text, http.NewServeMux()}
		if err := cmp.Or(handle(patterns[i].mux, text), checkCanMatch(text)); err != nil {
			return nil, fmt.Errorf("%w: request pattern %.100q (examples: /cart/, POST /order/{id}): %w",
				rules.ErrInvalid, text, err)
		}
	}
	return patterns, nil
}

// ParseLockPatterns is like ParsePatterns, but a pattern without wildcards also matches the paths below it. "/cart"
// thus locks /cart/7, as it does in the clients for other languages. "/cart/{$}" locks only /cart and /cart/.
func ParseLockPatterns(texts ...string) (Patterns, error) {
	patterns, err := ParsePatterns(texts...)
	for _, p := range patterns {
		if !strings.HasSuffix(p.text, "/") && !strings.Contains(p.text, "{") {
			p.mux.Handle(p.text+"/", http.NotFoundHandler())
		}
	}
	return patterns, err
}

// checkCanMatch returns an error for a pattern of the form "[METHOD ][HOST]/[PATH]" that no real request matches.
func checkCanMatch(text string) error {
	front, path, _ := strings.Cut(text, "/")
	method, host := "", front
	if i := strings.LastIndexAny(front, " \t"); i >= 0 {
		method, host = strings.TrimSpace(front[:i]), front[i+1:]
	}
	switch {
	case !knownMethod.MatchString(method):
		return fmt.Errorf("unknown method %q", method)
	case !plausibleHost.MatchString(host):
		return fmt.Errorf("%q would be taken for a host name; begin the path with a slash", host)
	case foreignSyntax.MatchString("/" + path):
		return errors.New("http.ServeMux would take its special characters literally")
	}
	return nil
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
			err = fmt.Errorf("%v", p)
		}
	}()
	mux.Handle(pattern, http.NotFoundHandler())
	return nil
}
