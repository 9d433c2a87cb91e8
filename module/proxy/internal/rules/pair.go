package rules

import (
	"net/http"
	"net/url"
	"strings"
)

// findPair is like find, for a cookie or a query parameter in its wire form.
func (x *index) findPair(pair string, found *hits) {
	pair = strings.TrimSpace(pair)
	if pair == "" {
		return
	}
	name, value, _ := strings.Cut(pair, "=")
	if x.hasValues {
		value = unescape(strings.Trim(strings.TrimSpace(value), `"`))
	}
	name, base := decodeName(name)
	x.find(name, value, found)
	if len(base) < len(name) {
		x.find(base, value, found)
	}
}

// decodeName returns the decoded name of a pair, and the part of it that PHP takes for the variable: a for a[b].
func decodeName(written string) (name, base string) {
	name = strings.TrimSpace(unescape(strings.TrimLeft(written, "+"))) // PHP ignores spaces before a name
	for i := range len(name) {
		if name[i] == '[' || name[i] == 0 {
			return name, name[:i]
		}
	}
	return name, name
}

// unescape decodes percent-encoding. It returns s unchanged if it is malformed.
func unescape(s string) string {
	if strings.IndexByte(s, '%') >= 0 {
		if decoded, err := url.PathUnescape(s); err == nil {
			return decoded
		}
	}
	return s
}

// Bytes that separate pairs only for some servers.
const (
	inCookie = " \t," // Python's http.cookies, and parsers of RFC 2965
	inQuery  = ";"
)

// findHidden is like findPair, for the further pairs that a server finds in pair if it splits at separators.
func (x *index) findHidden(pair, separators string, found *hits) {
	eachHidden(pair, separators, func(hidden string) { x.findPair(hidden, found) })
}

// eachHidden calls do for each NAME=VALUE in pair that follows one of separators, such as b=2 in "a=1 b=2".
func eachHidden(pair, separators string, do func(string)) {
	rest, separated := strings.TrimSpace(pair), false
	for i := range len(separators) { // faster than strings.ContainsAny
		separated = separated || strings.IndexByte(rest, separators[i]) >= 0
	}
	for separated {
		before, after, ok := strings.Cut(rest, "=")
		if !ok {
			return
		}
		if start := strings.LastIndexAny(strings.TrimRight(before, " \t"), separators); start >= 0 {
			hidden, value := rest[start+1:], strings.TrimLeft(after, " \t")
			if end := strings.IndexAny(value, separators); end >= 0 {
				hidden = hidden[:len(hidden)-len(value)+end]
			}
			do(hidden)
		}
		rest = after
	}
}

// mayMention reports whether line may contain a spelling of name. It is much faster than parsing line.
func mayMention(line, name string) bool {
	at := strings.IndexFunc(name, func(c rune) bool { return 'a' <= c && c <= 'z' })
	if at < 0 || strings.IndexByte(line, '%') >= 0 {
		return true
	}
	for _, letter := range [...]byte{name[at], name[at] - 'a' + 'A'} {
		for rest := line; len(rest) >= len(name); rest = rest[1:] {
			i := strings.IndexByte(rest[at:], letter)
			if i < 0 || len(rest)-i < len(name) {
				break
			}
			rest = rest[i:]
			if foldName.matches(name, rest[:len(name)]) {
				return true
			}
		}
	}
	return false
}

// HasCookie reports whether a request has the named cookie, in any spelling that the condition cookie recognizes. It
// returns false if name is empty.
func HasCookie(request http.Header, name string) (found bool) {
	if name == "" {
		return false
	}
	check := func(cookie string) {
		written, _, _ := strings.Cut(cookie, "=")
		other, base := decodeName(written)
		found = found || foldName.matches(name, other) || foldName.matches(name, base)
	}
	for _, line := range request["Cookie"] {
		if !mayMention(line, name) {
			continue
		}
		for cookie := range strings.SplitSeq(line, ";") {
			check(cookie)
			eachHidden(cookie, inCookie, check)
		}
	}
	return found
}
