package httpcache

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"time"
)

// Answer says which status and body answer a request. [Response.Answer] returns it.
type Answer struct {
	// Status is the stored one, or 206, 304 or 416.
	Status int
	// Whole is true if the client gets the whole stored body. Otherwise send Pieces in their order. If there are no Pieces, the
	// body is empty, as for HEAD.
	Whole  bool
	Pieces []Piece
}

// Piece is a part of the body of an answer. If Text is not empty, send Text. Otherwise send Length bytes of the stored body,
// starting at Offset.
type Piece struct {
	Text           string
	Offset, Length int64
}

// Answer returns how to answer a GET or HEAD request from the stored response. It handles conditions such as If-None-Match, and
// ranges (RFC 9110, sections 13 and 14). Size is the length of the stored body.
//
// Answer writes the fields of the answer into header, with Age and Content-Length. The header shares its values with the stored
// response. You may replace values or append to them, but must not change them in place.
func (r *Response) Answer(header http.Header, method string, request http.Header, size int64, now time.Time) Answer {
	for _, f := range r.fields {
		header[f.name] = f.values
	}
	numbers := r.numbersFor(int64(r.Age(now)/time.Second), size)
	header["Age"] = numbers.ageText[:]
	if r.Status == http.StatusOK {
		if r.unmodified(request) {
			return r.notModified(header)
		}
		if ranges := request["Range"]; len(ranges) == 1 && method == http.MethodGet && r.allowsRange(request) {
			if spans, ok := parseRange(ranges[0], size); ok {
				return r.partial(header, spans, size)
			}
		}
	}
	if r.Status != http.StatusNoContent {
		header["Content-Length"] = numbers.sizeText[:]
	}
	return Answer{Status: r.Status, Whole: method != http.MethodHead}
}

// numbers has the values of Age and Content-Length. All answers within one second share them, so that a hit does not allocate.
type numbers struct {
	age, size         int64
	ageText, sizeText [1]string
}

func (r *Response) numbersFor(age, size int64) *numbers {
	n := r.numbers.Load()
	if n == nil || n.age != age || n.size != size {
		n = &numbers{age, size, [1]string{strconv.FormatInt(age, 10)}, [1]string{strconv.FormatInt(size, 10)}}
		r.numbers.Store(n)
	}
	return n
}

// notModified removes the fields that a 304 does not have (RFC 9110, section 15.4.5).
func (r *Response) notModified(header http.Header) Answer {
	remove(header, "Content-Type", "Content-Encoding", "Content-Language", "Content-Range")
	if r.etag != "" {
		delete(header, "Last-Modified")
	}
	return Answer{Status: http.StatusNotModified}
}

// allowsRange reports whether the request may get a partial answer: it has no If-Range, or If-Range names this response.
func (r *Response) allowsRange(request http.Header) bool {
	condition := request["If-Range"]
	return len(condition) == 0 || r.matchesIfRange(condition[0])
}

// partial answers a request for ranges. The answer is 416 if all ranges are beyond the end of the body. Several ranges become a
// multipart body (RFC 9110, sections 14.6, 15.3.7 and 15.5.17).
func (r *Response) partial(header http.Header, spans []span, size int64) Answer {
	switch len(spans) {
	case 0:
		remove(header, "Content-Type", "Content-Encoding", "Content-Language", "Etag", "Last-Modified")
		header["Content-Range"] = []string{"bytes */" + strconv.FormatInt(size, 10)}
		header["Content-Length"] = []string{"0"}
		return Answer{Status: http.StatusRequestedRangeNotSatisfiable}
	case 1:
		s := spans[0]
		header["Content-Range"] = []string{s.contentRange(size)}
		header["Content-Length"] = []string{strconv.FormatInt(s.end-s.first, 10)}
		return Answer{Status: http.StatusPartialContent, Pieces: []Piece{{Offset: s.first, Length: s.end - s.first}}}
	}
	boundary := r.boundary(size)
	pieces, length := byteranges(spans, size, boundary, header.Get("Content-Type"))
	delete(header, "Content-Range")
	header["Content-Type"] = []string{"multipart/byteranges; boundary=" + boundary}
	header["Content-Length"] = []string{strconv.FormatInt(length, 10)}
	return Answer{Status: http.StatusPartialContent, Pieces: pieces}
}

// byteranges returns the pieces of a multipart/byteranges body, and its length.
func byteranges(spans []span, size int64, boundary, contentType string) (pieces []Piece, length int64) {
	add := func(p Piece) {
		pieces = append(pieces, p)
		length += p.Length + int64(len(p.Text))
	}
	before := "--"
	for _, s := range spans {
		text := before + boundary + "\r\n"
		if contentType != "" {
			text += "Content-Type: " + contentType + "\r\n"
		}
		add(Piece{Text: text + "Content-Range: " + s.contentRange(size) + "\r\n\r\n"})
		add(Piece{Offset: s.first, Length: s.end - s.first})
		before = "\r\n--"
	}
	add(Piece{Text: before + boundary + "--\r\n"})
	return pieces, length
}

// boundary returns the text that separates the ranges in a multipart body. The body itself must not contain this text. So the
// text is a hash that includes the arrival time in nanoseconds. The author of the body cannot know this time.
func (r *Response) boundary(size int64) string {
	text := strconv.FormatInt(r.Received.UnixNano(), 36) + " " + strconv.FormatInt(size, 36) + r.etag
	digest := sha256.Sum256([]byte(text))
	return hex.EncodeToString(digest[:16])
}
