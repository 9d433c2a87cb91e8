package races

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// Patterns match the requests to some routes, and to the paths below them. A parameter matches any segment.
type Patterns []Route

const maxPatterns = 100

var pattern = regexp.MustCompile(`^(?:(GET|POST|PUT|PATCH|DELETE) +)?(/[^\s?#;]*)$`)

// ParsePatterns parses routes as the list of waits shows them, such as "POST /rooms/:id/poll". The method is optional.
func ParsePatterns(texts []string) (patterns Patterns, _ error) {
	for _, text := range texts {
		parts := pattern.FindStringSubmatch(text)
		if parts == nil || len(patterns) == maxPatterns {
			return nil, errors.New("invalid route")
		}
		patterns = append(patterns, Route{Method: parts[1], Path: parts[2]})
	}
	return patterns, nil
}

// String returns the patterns as the value of a setting.
func (p Patterns) String() string {
	texts := make([]string, len(p))
	for i, route := range p {
		texts[i] = route.String()
	}
	return strings.Join(texts, ",")
}

// Match reports whether a pattern matches a request.
func (p Patterns) Match(method, path string) bool {
	return slices.ContainsFunc(p, func(route Route) bool {
		want, got := segments(route.Path), segments(path)
		return (route.Method == "" || route.Method == method) && len(want) <= len(got) &&
			slices.EqualFunc(want, got[:len(want)], func(a, b string) bool { return a == b || IsParameter(a) })
	})
}

func segments(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

// IsParameter reports whether a segment of a framework's route stands for any text, as :id, {id} and <int:id> do.
func IsParameter(segment string) bool { return strings.ContainsAny(segment, ":{<*") }
