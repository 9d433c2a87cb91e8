package rules

import (
	"net/url"
	"path"
	"strings"
	"unicode/utf8"
)

// isRegular reports whether all servers agree on the segments of a decoded path.
func isRegular(p string) bool {
	for i := range len(p) {
		switch p[i] {
		case '\\', ';':
			return false
		case '/':
			if rest := p[i+1:]; rest != "" && (rest[0] == '/' || rest[0] == '.' && startsWithDotSegment(rest)) {
				return false
			}
		}
	}
	return true
}

func startsWithDotSegment(p string) bool {
	segment, _, _ := strings.Cut(p, "/")
	return segment == "." || segment == ".."
}

// readings returns the path of target as read by the most lenient server and by the most literal one, both decoded and
// without a trailing slash. They are equal for ordinary paths, for which readings does not allocate.
//
// A lenient server decodes %2F, takes \ for / (IIS), drops ;parameters (Tomcat), merges slashes and resolves dot
// segments.
func readings(target *url.URL) (lenient, literal string) {
	lenient = lowerUnicode(target.Path)
	literal = lenient
	if strings.Contains(target.RawPath, "%2F") || strings.Contains(target.RawPath, "%2f") {
		literal, _ = url.PathUnescape(strings.ReplaceAll(strings.ToLower(target.RawPath), "%2f", "%252f"))
		literal = lowerUnicode(literal)
	}
	if !isRegular(lenient) {
		segments := strings.Split(strings.ReplaceAll(lenient, `\`, "/"), "/")
		for i, segment := range segments {
			segments[i], _, _ = strings.Cut(segment, ";")
		}
		lenient = path.Clean("/" + strings.Join(segments, "/"))
	}
	return trimSlash(lenient), trimSlash(literal)
}

// lowerUnicode converts s to lower case unless it is ASCII, which patterns fold without allocating.
func lowerUnicode(s string) string {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return strings.ToLower(s)
		}
	}
	return s
}

// trimSlash removes a trailing slash, except from the root.
func trimSlash(p string) string {
	if p == "" || p == "/" {
		return "/"
	}
	return strings.TrimSuffix(p, "/")
}
