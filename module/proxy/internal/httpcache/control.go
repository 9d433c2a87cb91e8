package httpcache

import (
	"net/http"
	"net/textproto"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// absent is the sentinel duration for a missing directive.
const absent time.Duration = -1

// control holds the response directives that apply to a shared cache (RFC 9111, section 5.2.2).
type control struct {
	noStore, noCache, private, public          bool
	mustRevalidate, proxyRevalidate            bool
	mustUnderstand, immutable                  bool
	maxAge, staleWhileRevalidate, staleIfError time.Duration // absent if the directive is missing
	sharedMaxAge                               bool          // maxAge comes from s-maxage
	targeted                                   bool          // from a targeted field; overrides Expires
	withheld                                   []string      // fields named by no-cache or private
}

func newControl() control {
	return control{maxAge: absent, staleWhileRevalidate: absent, staleIfError: absent}
}

// control returns the directives that govern this cache: those of the first valid, non-empty field in targetedFields
// (RFC 9213, section 2.2), falling back to Surrogate-Control and then to Cache-Control.
func (p *Policy) control(header http.Header) control {
	for _, name := range targetedFields {
		if c, ok := parseTargeted(header[name]); ok {
			return c
		}
	}
	if p.opts.Surrogate != "" {
		if c, ok := parseSurrogate(header["Surrogate-Control"], p.opts.Surrogate); ok {
			return c
		}
	}
	return parseControl(original(header, "Cache-Control"))
}

func parseControl(lines []string) control {
	c := newControl()
	eachDirective(lines, func(d directive) {
		c.apply(d)
		if strings.ContainsFunc(d.name, separatesWords) {
			c.restrict(d.name)
		}
		if !isArgument(d.value) {
			c.restrict(d.value)
		}
	})
	return c
}

// restrict applies any private, no-store or no-cache in malformed text, such as "max-age=60; private".
func (c *control) restrict(text string) {
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), separatesWords) {
		if word == "private" || word == "no-store" || word == "no-cache" {
			c.apply(directive{name: word})
		}
	}
}

func separatesWords(r rune) bool { return r == '\'' || !httpguts.IsTokenRune(r) }

// isArgument reports whether value is one token or one quoted string.
func isArgument(value string) bool {
	quoted := unquote(value) != value && strings.Count(value, `"`)-strings.Count(value, `\"`) == 2
	return quoted || !strings.ContainsFunc(value, separatesWords)
}

// apply records one directive. The first occurrence wins. An invalid number is treated as 0, which makes the response
// stale (RFC 9111, section 4.2.1).
func (c *control) apply(d directive) {
	switch strings.ToLower(strings.Trim(d.name, `";`)) { // some origins write "private" or private;
	case "no-store":
		c.noStore = true
	case "no-cache":
		c.noCache = !c.withhold(d) || c.noCache
	case "private":
		c.private = !c.withhold(d) || c.private
	case "public":
		c.public = true
	case "must-revalidate":
		c.mustRevalidate = true
	case "proxy-revalidate": // does not permit sharing authorized responses (RFC 9111, section 5.2.2.8)
		c.proxyRevalidate = true
	case "must-understand":
		c.mustUnderstand = true
	case "immutable":
		c.immutable = true
	case "s-maxage":
		if !c.sharedMaxAge {
			c.maxAge = d.seconds()
			c.sharedMaxAge = true
		}
	case "max-age":
		setOnce(&c.maxAge, d)
	case "stale-while-revalidate":
		setOnce(&c.staleWhileRevalidate, d)
	case "stale-if-error":
		setOnce(&c.staleIfError, d)
	}
}

// setOnce sets *value unless it is already set.
func setOnce(value *time.Duration, d directive) {
	if *value == absent {
		*value = d.seconds()
	}
}

// withhold handles the qualified forms no-cache="..." and private="...", which apply only to the listed fields (RFC
// 9111, sections 5.2.2.4 and 5.2.2.7). It adds the names to c.withheld and reports whether d was qualified. Any other
// value, such as private=true, applies to the whole response.
func (c *control) withhold(d directive) bool {
	list := unquote(d.value)
	if list == d.value {
		return false
	}
	var named []string
	for name := range members([]string{list}) {
		if name == "*" || !httpguts.ValidHeaderFieldName(name) {
			return false
		}
		named = append(named, textproto.CanonicalMIMEHeaderKey(name))
	}
	c.withheld = append(c.withheld, named...)
	return len(named) > 0
}

// mustValidate reports whether the origin forbids serving the response stale (RFC 9111, section 4.2.4).
func (c *control) mustValidate() bool { return c.mustRevalidate || c.proxyRevalidate || c.noCache }

// limitsStale reports whether only the origin can permit serving the response stale. s-maxage implies proxy-revalidate
// (RFC 9111, section 5.2.2.10), but an origin that also sends stale-while-revalidate or stale-if-error means them.
func (c *control) limitsStale() bool { return c.sharedMaxAge }

// directive is one member of a Cache-Control field.
type directive struct{ name, value string }

// eachDirective calls do for each directive in lines. It does not allocate.
func eachDirective(lines []string, do func(directive)) {
	for _, line := range lines {
		for line != "" {
			var member string
			member, line = cutMember(line)
			do(parseDirective(member))
		}
	}
}

// parseDirective parses one member of a list of directives.
func parseDirective(member string) directive {
	name, value, found := strings.Cut(trim(member), "=")
	if found && name != trim(name) {
		// The grammar forbids whitespace around "=". Leave it in the value so that parseSeconds rejects it.
		value = " " + value
	}
	return directive{trim(name), value}
}

// cutMember splits list at its first unquoted comma. After an unterminated quote it falls back to the first comma, so
// that the quote cannot hide a later no-store.
func cutMember(list string) (member, rest string) {
	member, rest, closed := cutUnquoted(list, ',')
	if !closed {
		member, rest, _ = strings.Cut(list, ",")
	}
	return member, rest
}

// cutUnquoted splits list at its first unquoted separator. Closed is false if it ends inside a quoted string instead.
func cutUnquoted(list string, separator byte) (before, after string, closed bool) {
	quoted := false
	for i := 0; i < len(list); i++ {
		switch c := list[i]; {
		case c == '\\' && quoted:
			i++
		case c == '"':
			quoted = !quoted
		case c == separator && !quoted:
			return list[:i], list[i+1:], true
		}
	}
	return list, "", !quoted
}

// longest is the cap on directive durations (RFC 9111, section 1.2.2).
const longest = 1 << 31 * time.Second

// seconds returns the directive's value, or 0 if it is not a number.
func (d directive) seconds() time.Duration {
	seconds, _ := parseSeconds(unquote(d.value))
	return seconds
}

// parseSeconds parses delta-seconds (RFC 9111, section 1.2.2).
func parseSeconds(s string) (time.Duration, bool) {
	n, ok := parseDigits(s, int64(longest/time.Second))
	return time.Duration(n) * time.Second, ok
}

// parseDigits parses an unsigned decimal number, saturating at limit, which must be less than 1<<59.
func parseDigits(s string, limit int64) (n int64, ok bool) {
	for _, c := range s {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = min(n*10+int64(c-'0'), limit)
	}
	return n, s != ""
}

// unquote unescapes a quoted string. Any other input is returned unchanged.
func unquote(s string) string {
	if len(s) < 2 || s[0] != '"' || s[len(s)-1] != '"' {
		return s
	}
	s = s[1 : len(s)-1]
	if strings.IndexByte(s, '\\') < 0 {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

func trim(s string) string { return strings.Trim(s, " \t") }
