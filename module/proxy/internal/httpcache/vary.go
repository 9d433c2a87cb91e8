package httpcache

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"iter"
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"
)

// selector is a field listed in Vary, with its value in the original request.
type selector struct {
	name    string
	lines   []string // raw values, compared first as a fast path
	normal  string   // normalized lines; see normalize
	present bool     // whether the request had the field
}

// selectors parses Vary. It sets any if Vary lists "*", X-Forwarded-For or Forwarded, meaning that the response can
// never be reused (RFC 9111, section 4.1). The latter two cannot be compared because proxies add them after the cache
// lookup. A member that is not a field name, such as "Accept Cookie", counts as "*".
func selectors(vary []string, selecting http.Header) (found []selector, any bool) {
	for name := range members(vary) {
		name = textproto.CanonicalMIMEHeaderKey(name)
		if name == "*" || name == "X-Forwarded-For" || name == "Forwarded" || !httpguts.ValidHeaderFieldName(name) {
			any = true
			continue
		}
		if slices.ContainsFunc(found, func(s selector) bool { return s.name == name }) {
			continue
		}
		normal, present := normalize(name, selecting[name])
		found = append(found, selector{name, selecting[name], normal, present})
	}
	slices.SortFunc(found, func(a, b selector) int { return strings.Compare(a.name, b.name) })
	return found, any
}

// selectingFields returns the request fields listed in Vary.
func selectingFields(vary []string, request http.Header) http.Header {
	var picked http.Header
	for name := range members(vary) {
		name = textproto.CanonicalMIMEHeaderKey(name)
		if lines := request[name]; lines != nil && (name != "Cookie" || joinCookies(lines) != "") {
			if picked == nil {
				picked = http.Header{}
			}
			picked[name] = slices.Clone(lines)
		}
	}
	return picked
}

// normalize canonicalizes a field so that equivalent values compare equal. It joins the lines and trims whitespace
// around unquoted commas. The members of content negotiation fields are also normalized, and sorted by weight (RFC
// 9110, section 12.5); the sort is stable because many servers prefer the first of equal weights.
func normalize(name string, lines []string) (normal string, present bool) {
	if name == "Cookie" {
		normal = joinCookies(lines)
		return normal, normal != ""
	}
	if name == "Accept-Encoding" {
		return OriginCoding(lines), true // what the origin sees
	}
	var parts []string
	for _, line := range lines {
		parts = slices.AppendSeq(parts, splitUnquoted(line, ','))
	}
	switch name {
	case "Accept", "Accept-Charset", "Accept-Language":
		for i, part := range parts {
			parts[i] = normalizePreference(part)
		}
		slices.SortStableFunc(parts, func(a, b string) int { return cmp.Compare(weight(b), weight(a)) })
	}
	return strings.Join(parts, ","), len(lines) > 0
}

// normalizePreference lowercases a member such as Text/HTML; Level=A, and removes the whitespace around its semicolons.
// Parameter values keep their case, except for charset (RFC 9110, sections 8.3.1 and 8.3.2).
func normalizePreference(member string) string {
	notASCII := func(c rune) bool { return c > unicode.MaxASCII }
	if strings.HasPrefix(member, ";") || strings.ContainsFunc(member, notASCII) {
		return member // malformed, and ToLower would turn the Kelvin sign into k
	}
	parts := slices.Collect(splitUnquoted(member, ';'))
	for i, part := range parts {
		if name, value, ok := strings.Cut(part, "="); ok && !strings.EqualFold(name, "charset") {
			parts[i] = strings.ToLower(name) + "=" + value
		} else {
			parts[i] = strings.ToLower(part)
		}
	}
	return strings.Join(parts, ";")
}

// splitUnquoted returns an iterator over the non-empty, trimmed parts of list between unquoted separators.
func splitUnquoted(list string, separator byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for list != "" {
			var part string
			part, list, _ = cutUnquoted(list, separator)
			part = trim(part)
			if part != "" && !yield(part) {
				return
			}
		}
	}
}

// weight returns the q-value of a member such as en;q=0.5, or 1 if it is missing or invalid (RFC 9110, section 12.4.2).
func weight(member string) float64 {
	_, q, _ := strings.Cut(member, ";q=")
	if value, err := strconv.ParseFloat(q, 64); err == nil && strings.Trim(q, "0123456789.") == "" {
		return value
	}
	return 1
}

// Matches reports whether r can be served for a request with the given header. The fields listed in Vary must match
// (RFC 9111, section 4.1) and the request's [Credentials] must permit it. Freshness is checked separately by
// [Policy.Reuse].
func (r *Response) Matches(request http.Header) bool {
	if r.once || !r.admits(request) {
		return false
	}
	for _, s := range r.vary {
		lines := request[s.name]
		if slices.Equal(lines, s.lines) {
			continue
		}
		if s.name != "Cookie" && s.name != "Accept-Encoding" && s.present != (len(lines) > 0) {
			return false
		}
		if normal, present := normalize(s.name, lines); present != s.present || normal != s.normal {
			return false
		}
	}
	return true
}

// Variant returns the secondary cache key: a 43-character hash of the fields listed in Vary, or "" if there is no Vary.
// A new response replaces the stored one with the same URL and variant.
func (r *Response) Variant() string {
	if len(r.vary) == 0 {
		return ""
	}
	digest := sha256.New()
	for _, s := range r.vary {
		digest.Write([]byte(s.name))
		if s.present {
			digest.Write([]byte{':'})
		}
		digest.Write([]byte(s.normal))
		digest.Write([]byte{'\n'})
	}
	return base64.RawURLEncoding.EncodeToString(digest.Sum(nil))
}

// Vary returns the request fields that select r among the responses for its URL.
func (r *Response) Vary() []string { return varyOf(r.Header) }

// varyOf returns a response's Vary field, plus Accept-Encoding if the body is compressed. Some origins omit that, and
// the body must not reach a client that cannot decode it.
func varyOf(header http.Header) []string {
	if header["Content-Encoding"] == nil {
		return header["Vary"]
	}
	return append(slices.Clip(header["Vary"]), "Accept-Encoding")
}

// VariantFor returns the variant that a request selects given the result of [Response.Vary] for the URL; see
// [Response.Variant]. Personal is true if the variant depends on credentials; see [Response.VariesByCredentials].
func (p *Policy) VariantFor(request http.Header, vary []string) (variant string, personal bool) {
	if len(vary) == 0 {
		return "", false
	}
	r := p.Restore(Head{Header: http.Header{"Vary": vary}, Selecting: selectingFields(vary, request)})
	return r.Variant(), r.VariesByCredentials()
}

// Select returns the newest variant that matches the request, or nil (RFC 9111, section 4).
func Select(variants []*Response, request http.Header) *Response {
	var newest *Response
	for _, r := range variants {
		if r.Matches(request) && (newest == nil || r.newer(newest)) {
			newest = r
		}
	}
	return newest
}

func (r *Response) newer(other *Response) bool {
	return cmp.Or(r.date.Compare(other.date), r.Received.Compare(other.Received)) > 0
}
