package httpcache

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// Coding is a content coding that a cache can produce (RFC 9110, section 8.4.1).
type Coding uint8

// The supported codings.
const (
	Identity Coding = iota
	Gzip
	Zstd
)

var codingNames = [...]string{Identity: "identity", Gzip: "gzip", Zstd: "zstd"}

// String returns the coding's name in Accept-Encoding.
func (c Coding) String() string { return codingNames[c] }

// parseCoding parses the name of a coding.
func parseCoding(name string) (Coding, bool) {
	for c, known := range codingNames {
		if len(name) == len(known) && strings.EqualFold(name, known) {
			return Coding(c), true
		}
	}
	return Gzip, strings.EqualFold(name, "x-gzip")
}

// accepted holds a request's weight for each coding, from 0 (refused) to 1000.
type accepted [len(codingNames)]int

// parseAccepted parses Accept-Encoding (RFC 9110, section 12.5.3) without allocating. Clients that omit the field or
// send "*" often cannot decode everything, so the former means identity, and the latter does not include zstd.
func parseAccepted(lines []string) accepted {
	if len(lines) == 1 { // fast path for browsers
		switch lines[0] {
		case "gzip, deflate, br, zstd":
			return accepted{Gzip: 1000, Zstd: 1000}
		case "gzip, deflate, br", "gzip, deflate", "gzip":
			return accepted{Gzip: 1000}
		}
	}
	const unlisted = -1
	a, others := accepted{unlisted, unlisted, unlisted}, 0
	for member := range members(lines) {
		name, parameter, _ := strings.Cut(member, ";")
		name = trim(name)
		if name == "*" {
			others = parseWeight(parameter)
		} else if c, ok := parseCoding(name); ok && a[c] != 0 { // a refusal is final
			a[c] = parseWeight(parameter)
		}
	}
	for c, fallback := range (accepted{Identity: others, Gzip: others}) {
		if a[c] == unlisted {
			a[c] = fallback
		}
	}
	return a
}

// parseWeight converts a parameter such as q=0.5 to thousandths. It returns 1000 for "", and 0 if it is malformed.
func parseWeight(parameter string) int {
	parameter = trim(parameter)
	if parameter == "" {
		return 1000
	}
	name, value, _ := strings.Cut(parameter, "=")
	whole, fraction, _ := strings.Cut(trim(value), ".")
	units, unitsOK := parseDigits(whole, 1)
	fraction = fraction[:min(len(fraction), 3)]
	rest, restOK := parseDigits(fraction, 999)
	if !strings.EqualFold(trim(name), "q") || !unitsOK || !restOK && fraction != "" {
		return 0
	}
	for range 3 - len(fraction) {
		rest *= 10
	}
	return int(min(1000*units+rest, 1000))
}

// allows reports whether a body may be sent in coding c. Identity is always allowed, as the last resort.
func (a accepted) allows(c Coding) bool { return c == Identity || a[c] > 0 && a[c] >= a[Identity] }

// OriginCoding returns the Accept-Encoding to send in a request whose response may be stored, if [Options].Compress is
// set. It is gzip if the client accepts that, so that the origin can still compress a private response.
func OriginCoding(request http.Header) Coding { return originCoding(request["Accept-Encoding"]) }

func originCoding(lines []string) Coding {
	if parseAccepted(lines).allows(Gzip) {
		return Gzip
	}
	return Identity
}

// minCompressed is the size, in bytes, of the smallest body to compress. A smaller one fits in one packet anyway.
const minCompressed = 1024

// compressible reports whether a media type benefits from compression. Event streams do not, since they never end.
func compressible(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	media = strings.ToLower(trim(media))
	switch media {
	case "text/event-stream":
		return false
	case "application/javascript", "application/x-javascript", "application/json", "application/xml",
		"application/yaml", "application/wasm", "application/vnd.ms-fontobject", "font/otf", "font/ttf", "image/bmp",
		"image/vnd.microsoft.icon", "image/x-icon":
		return true
	}
	return strings.HasPrefix(media, "text/") || strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
}

// noTransform reports whether a request or response has the directive no-transform (RFC 9111, section 5.2), or had it
// before an [Override].
func noTransform(header http.Header) (found bool) {
	check := func(d directive) { found = found || strings.EqualFold(d.name, "no-transform") }
	eachDirective(header["Cache-Control"], check)
	eachDirective(header[pinPrefix+"Cache-Control"], check)
	return found
}

// bodyFields describe the exact bytes of a body, and would be wrong for another coding.
var bodyFields = []string{"Content-Digest", "Repr-Digest", "Digest", "Content-Md5", "Signature", "Content-Range"}

// initCoding decides whether r is transcodable. If so, Accept-Encoding no longer selects it.
func (r *Response) initCoding() {
	if !r.policy.opts.Compress || !compressible(r.Header.Get("Content-Type")) || noTransform(r.Header) ||
		r.control.private || r.control.noStore || r.VariesByCredentials() ||
		slices.ContainsFunc(bodyFields, func(name string) bool { return r.Header[name] != nil }) {
		return
	}
	if lines := r.Header["Content-Encoding"]; lines != nil {
		c, ok := parseCoding(trim(lines[0]))
		if !ok || c == Zstd || len(lines) > 1 {
			return
		}
		r.coding = c
	}
	r.transcodable = true
	r.vary = slices.DeleteFunc(r.vary, func(s selector) bool { return s.name == "Accept-Encoding" })
}

// Transcodable reports whether the cache may convert r's body to other codings. Such a response matches requests with
// any Accept-Encoding, so the cache must call [Response.Negotiate] before it serves it.
//
// That requires [Options].Compress, a compressible type, the coding identity or gzip, and the absence of no-transform,
// digests and signatures. A response for one user is never transcodable, since its compressed size could reveal secrets
// (BREACH).
func (r *Response) Transcodable() bool { return r.transcodable }

// Coding returns the coding of a transcodable response's body.
func (r *Response) Coding() Coding { return r.coding }

// Negotiate returns the best coding in which to serve r for a request, and whether the stored coding is acceptable
// too. Size is the length of the stored body, or -1 if it is unknown. Negotiate does not allocate.
//
// Ranges always refer to the identity coding. If best is the stored coding but is not acceptable, the request forbids
// conversion and must be forwarded to the origin.
func (r *Response) Negotiate(request http.Header, size int64) (best Coding, storedOK bool) {
	if !r.transcodable || r.coding == Identity && size >= 0 && size < minCompressed {
		return r.coding, true
	}
	a := parseAccepted(request["Accept-Encoding"])
	if a != (accepted{}) && request["Range"] != nil {
		a = accepted{}
	}
	if a.allows(Gzip) {
		best = Gzip
	}
	// At equal weights, zstd wins unless the origin has already compressed the body.
	if a.allows(Zstd) && (a[Zstd] > a[Gzip] || a[Zstd] == a[Gzip] && r.coding == Identity) {
		best = Zstd
	}
	if best != r.coding && noTransform(request) {
		best = r.coding
	}
	return best, a.allows(r.coding)
}

// ClientVary returns the Vary field to send to clients. It includes Accept-Encoding if the cache negotiates the coding.
func (r *Response) ClientVary() []string {
	vary := r.Header["Vary"]
	size, known := parseDigits(r.Header.Get("Content-Length"), minCompressed)
	if !r.transcodable || r.coding == Identity && known && size < minCompressed {
		return vary
	}
	for name := range members(vary) {
		if strings.EqualFold(name, "Accept-Encoding") {
			return vary
		}
	}
	return []string{strings.Join(append(slices.Clip(vary), "Accept-Encoding"), ", ")}
}

// tagSuffixes distinguish the entity tags of converted responses (RFC 9110, section 8.8.3.3). Weak tags would do that
// too, but could not be used in If-Match.
var tagSuffixes = [...]string{Identity: "-klatch-identity", Gzip: "-klatch-gzip", Zstd: "-klatch-zstd"}

// noRanges is the Accept-Ranges field of a compressed body, whose download cannot be resumed.
var noRanges = []string{"none"}

// mayHoldCompressed reports whether the client may have received r in a coding other than identity.
func (r *Response) mayHoldCompressed(request http.Header) bool {
	a := parseAccepted(request["Accept-Encoding"])
	return r.transcodable && (a.allows(Gzip) || a.allows(Zstd))
}

// Transcoded returns the response that describes r's body after conversion to c. Use it only for [Response.Reply].
func (r *Response) Transcoded(c Coding) *Response {
	head := r.Head
	head.Header = maps.Clone(r.Header)
	head.Header["Vary"] = r.ClientVary()
	remove(head.Header, "Content-Encoding", "Content-Length")
	if c != Identity {
		head.Header["Content-Encoding"] = []string{c.String()}
		head.Header["Accept-Ranges"] = noRanges
	}
	if opaque, quoted := strings.CutSuffix(r.etag, `"`); quoted {
		head.Header["Etag"] = []string{opaque + tagSuffixes[c] + `"`}
	} else if r.etag != "" {
		head.Header["Etag"] = []string{r.etag + tagSuffixes[c]}
	}
	return r.policy.Restore(head)
}

// restoreTags replaces the entity tags of converted responses in a request's preconditions with the origin's own.
//
// It skips If-Range, and If-None-Match in reads. Those refer to the bytes that the client holds, for which the
// origin's 206 or 304 would be wrong.
func restoreTags(method string, header http.Header) {
	for _, name := range [...]string{"If-Match", "If", "If-None-Match"} { // If is from WebDAV
		if header[name] == nil || name == "If-None-Match" && (method == http.MethodGet || method == http.MethodHead) {
			continue
		}
		lines := slices.Clone(header[name])
		for i := range lines {
			for _, suffix := range tagSuffixes {
				lines[i] = strings.ReplaceAll(lines[i], suffix, "")
			}
		}
		header[name] = lines
	}
}

// strands reports whether updating r would leave a gzip body that can no longer be converted. The request that caused
// the update, by which the response would then be selected, might not accept gzip.
func (r *Response) strands(updated *Response) bool { return r.coding == Gzip && !updated.transcodable }
