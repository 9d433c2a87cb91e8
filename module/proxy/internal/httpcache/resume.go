package httpcache

import (
	"net/http"
	"slices"
	"strings"
)

// If-Range does not tell in which coding a client holds the start of a body. All codings have the same date, and some
// origins give them the same strong entity tag. Accept-Encoding does not tell either: a client that accepts gzip may
// have got plain bytes. So such a client can resume only a response that has one coding, and otherwise starts over.
// The same goes for If-Match and If-Unmodified-Since, with which some clients resume instead.

// Resumes reports whether a range request has a precondition, which suggests that the client holds part of the body.
func Resumes(request http.Header) bool {
	return request["If-Range"] != nil || request["If-Match"] != nil || request["If-Unmodified-Since"] != nil
}

// gzipOfferedField marks the response to a request that accepted gzip. It is stored, but never sent to clients.
const gzipOfferedField = "Klatch-Gzip-Offered"

// NoteGzipOffer records in the header of a response whether the origin was free to compress it. Only then does a plain
// body show that the origin does not compress: many origins send Vary only along with gzip.
func NoteGzipOffer(request http.Header, status int, header http.Header) {
	if status == http.StatusOK && acceptsGzip(request) {
		header.Set(gzipOfferedField, "1")
	}
}

// allowsRange reports whether r may be served in part: the client holds either nothing or r's bytes.
func (r *Response) allowsRange(request http.Header, size int64) bool {
	if !Resumes(request) {
		return true
	}
	if acceptsGzip(request) && (r.Header[gzipOfferedField] == nil || mayHaveCodings(r.Header, size)) {
		return false
	}
	if condition := request["If-Range"]; len(condition) > 0 {
		return r.matchesIfRange(condition[0])
	}
	if tags := request["If-Match"]; len(tags) > 0 {
		return hasTag(tags, r.etag) || trim(tags[0]) == "*"
	}
	since := parseDate(request["If-Unmodified-Since"])
	return since.IsZero() || !r.modified.After(since)
}

// MayMixCodings reports whether the origin's response to a request that resumes may refer to another coding than the
// client holds. The request must then be repeated without its range.
func MayMixCodings(request http.Header, status int, header http.Header) bool {
	ranged := status == http.StatusPartialContent || status == http.StatusRequestedRangeNotSatisfiable
	if !ranged || !Resumes(request) {
		return false
	}
	if slices.ContainsFunc(request["If-Match"], func(tags string) bool { return strings.Contains(tags, gzipSuffix) }) {
		return true // RestoreTags has hidden that from the origin
	}
	if !acceptsGzip(request) {
		return false
	}
	_, complete, _ := strings.Cut(header.Get("Content-Range"), "/")
	size, known := parseDigits(complete, maxPosition)
	return !known || mayHaveCodings(header, size)
}

// mayHaveCodings reports whether the origin or the cache may send a body of the given size in more than one coding.
func mayHaveCodings(header http.Header, size int64) bool {
	byCache := size <= MaxGzip && (isCompressibleType(header) || header["Content-Type"] == nil) // a 206 may omit it
	return byCache || hasMember(varyOf(header), "Accept-Encoding")
}
