package httpcache

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// The sizes, in bytes, of the bodies that the cache compresses. A smaller one fits in one packet anyway.
const (
	MinGzip = 1 << 10
	MaxGzip = 8 << 20
)

// gzipSuffix distinguishes the entity tag of a body that the cache has compressed (RFC 9110, section 8.8.3.3). A weak
// tag would do that too, but could not be used in If-Match.
const gzipSuffix = "-klatch-gzip"

// exactFields describe the exact bytes of a body, and would be wrong after compression.
var exactFields = []string{
	"Content-Encoding", "Content-Range", "Content-Digest", "Repr-Digest", "Digest", "Content-Md5", "Signature",
}

// Compressible reports whether the cache may compress r's body, which has the given size, or -1 if that is unknown.
func (r *Response) Compressible(size int64) bool {
	return r.compressible && (size < 0 || MinGzip <= size && size <= MaxGzip)
}

// allowsGzip reports whether r's header permits compression. That of a response for one user does not, since the
// compressed size could reveal the user's secrets (BREACH).
func (r *Response) allowsGzip() bool {
	size, known := parseDigits(r.Header.Get("Content-Length"), maxPosition)
	if known && (size < MinGzip || size > MaxGzip) {
		return false
	}
	personal := r.control.private || r.control.noStore || r.VariesByCredentials()
	return r.Status == http.StatusOK && !personal && isCompressibleType(r.Header) && !noTransform(r.Header) &&
		!slices.ContainsFunc(exactFields, func(name string) bool { return r.Header[name] != nil })
}

// isCompressibleType reports whether a response's media type benefits from compression.
func isCompressibleType(header http.Header) bool {
	media, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	media = strings.ToLower(trim(media))
	switch media {
	case "text/event-stream":
		return false
	case "application/javascript", "application/x-javascript", "application/json", "application/xml",
		"application/wasm", "font/otf", "font/ttf":
		return true
	}
	return strings.HasPrefix(media, "text/") || strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
}

// noTransform reports whether a response has no-transform (RFC 9111, section 5.2.2.6), or had it before an [Override].
func noTransform(header http.Header) bool {
	has := func(name string) bool {
		return hasMember(header[name], "no-transform") || hasMember(original(header, name), "no-transform")
	}
	return has("Cache-Control") || slices.ContainsFunc(targetedFields, has)
}

// WantsGzip reports whether the cache may compress the response to a request. Ranges refer to the origin's bytes.
func WantsGzip(request http.Header) bool {
	return acceptsGzip(request) && request["Range"] == nil && !hasMember(request["Cache-Control"], "no-transform")
}

// AddVary adds Accept-Encoding to the Vary field in header if other clients may get r compressed. [Response.Reply] does
// that by itself.
func (r *Response) AddVary(header http.Header) {
	if r.compressible && !hasMember(header["Vary"], "Accept-Encoding") {
		header["Vary"] = []string{strings.Join(append(slices.Clip(header["Vary"]), "Accept-Encoding"), ", ")}
	}
}

// Gzipped returns the response that describes r's body after compression. Use it only for [Response.Reply].
func (r *Response) Gzipped() *Response {
	head := r.Head
	head.Header = maps.Clone(r.Header)
	r.AddVary(head.Header)
	head.Header.Set("Content-Encoding", "gzip")
	head.Header.Set("Accept-Ranges", "none")
	if opaque, quoted := strings.CutSuffix(r.etag, `"`); quoted {
		head.Header.Set("Etag", opaque+gzipSuffix+`"`)
	} else if r.etag != "" {
		head.Header.Set("Etag", r.etag+gzipSuffix)
	}
	return r.policy.Restore(head)
}

// RestoreTags replaces the entity tags of [Response.Gzipped] in a request's preconditions with the origin's own.
//
// It skips If-Range, and If-None-Match in reads. Those refer to the bytes that the client holds, for which the
// origin's 206 or 304 would be wrong.
func RestoreTags(method string, request http.Header) {
	for _, name := range [...]string{"If-Match", "If", "If-None-Match"} { // If is from WebDAV
		if name == "If-None-Match" && safe(method) {
			continue
		}
		for i, line := range request[name] {
			request[name][i] = strings.ReplaceAll(line, gzipSuffix, "")
		}
	}
}
