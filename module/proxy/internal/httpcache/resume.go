package httpcache

import (
	"net/http"
	"strings"
)

// If-Range does not tell in which coding a client holds the start of a body. All codings have the same date, and some
// origins give them the same strong entity tag. Accept-Encoding does not tell either: a client that accepts gzip may
// have got plain bytes. So such a client can resume only a response that has one coding, and otherwise starts over.

// gzipOfferedField marks the response to a request that accepted gzip. It is stored, but never sent to clients.
const gzipOfferedField = "Klatch-Gzip-Offered"

// NoteGzipOffer records in the header of a response whether the origin was free to compress it. Only then does a plain
// body show that the origin does not compress: many origins send Vary only along with gzip.
func NoteGzipOffer(request http.Header, status int, header http.Header) {
	if status == http.StatusOK && acceptsGzip(request) {
		header.Set(gzipOfferedField, "1")
	}
}

// allowsRange reports whether r may be served in part: If-Range is absent, or shows that the client holds r's bytes.
func (r *Response) allowsRange(request http.Header, size int64) bool {
	condition := request["If-Range"]
	if len(condition) == 0 {
		return true
	}
	if acceptsGzip(request) && (r.Header[gzipOfferedField] == nil || mayHaveCodings(r.Header, size)) {
		return false
	}
	return r.matchesIfRange(condition[0])
}

// MayMixCodings reports whether the origin's response to a request with If-Range may refer to another coding than the
// client holds. The request must then be repeated without its range.
func MayMixCodings(request http.Header, status int, header http.Header) bool {
	ranged := status == http.StatusPartialContent || status == http.StatusRequestedRangeNotSatisfiable
	if !ranged || request["If-Range"] == nil || !acceptsGzip(request) {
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
