package httpcache

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// Reply describes the status and body to send to the client. It is returned by [Response.Reply].
type Reply struct {
	// Status is the stored status code, or 206, 304 or 416.
	Status int
	// Whole is true if the entire stored body is to be sent. Otherwise send Pieces in order; no Pieces means an empty
	// body, as for HEAD.
	Whole  bool
	Pieces []Piece
}

// Piece is a segment of a response body: Text if that is non-empty, otherwise Length bytes of the stored body starting
// at Offset.
type Piece struct {
	Text           string
	Offset, Length int64
}

// Reply evaluates a GET or HEAD request against the stored response, including preconditions such as If-None-Match and
// ranges (RFC 9110, sections 13 and 14). Size is the length of the stored body.
//
// It writes the response fields, including Age and Content-Length, to header. The value slices are shared with the
// stored response: callers may replace or append to them but must not modify them in place.
func (r *Response) Reply(header http.Header, method string, request http.Header, size int64, now time.Time) Reply {
	for _, f := range r.fields {
		header[f.name] = f.values
	}
	numbers := r.numbersFor(int64(r.Age(now)/time.Second), size)
	header["Age"] = numbers.ageText[:]
	if r.Status == http.StatusOK {
		if r.unmodified(request) {
			return r.notModified(header)
		}
		if ranges := request["Range"]; len(ranges) == 1 && method == http.MethodGet && r.allowsRange(request, size) {
			if spans, ok := parseRange(ranges[0], size); ok {
				return r.partial(header, spans, size)
			}
		}
	}
	if r.Status != http.StatusNoContent {
		header["Content-Length"] = numbers.sizeText[:]
	}
	return Reply{Status: r.Status, Whole: method != http.MethodHead}
}

// numbers caches the formatted Age and Content-Length. Hits within the same second share it and so do not allocate.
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

// notModified strips the fields that do not belong in a 304 (RFC 9110, section 15.4.5).
func (r *Response) notModified(header http.Header) Reply {
	remove(header, "Content-Type", "Content-Encoding", "Content-Language", "Content-Range")
	if r.etag != "" {
		delete(header, "Last-Modified")
	}
	return Reply{Status: http.StatusNotModified}
}

// partial serves a range request: 416 if no range is satisfiable, and a multipart body for multiple ranges (RFC 9110,
// sections 14.6, 15.3.7 and 15.5.17).
func (r *Response) partial(header http.Header, spans []span, size int64) Reply {
	reply := Reply{Status: http.StatusPartialContent}
	switch len(spans) {
	case 0:
		reply.Status = http.StatusRequestedRangeNotSatisfiable
		remove(header, "Content-Type", "Content-Encoding", "Content-Language", "Etag", "Last-Modified")
		header.Set("Content-Range", fmt.Sprintf("bytes */%d", size))
	case 1:
		reply.Pieces = []Piece{spans[0].piece()}
		header.Set("Content-Range", spans[0].contentRange(size))
	default:
		boundary := r.boundary(size)
		reply.Pieces = byteranges(spans, size, boundary, header.Get("Content-Type"))
		header.Del("Content-Range")
		header.Set("Content-Type", "multipart/byteranges; boundary="+boundary)
	}
	var length int64
	for _, p := range reply.Pieces {
		length += p.Length + int64(len(p.Text))
	}
	header.Set("Content-Length", strconv.FormatInt(length, 10))
	return reply
}

func (s span) piece() Piece { return Piece{Offset: s.first, Length: s.end - s.first} }

// byteranges returns the pieces of a multipart/byteranges body.
func byteranges(spans []span, size int64, boundary, contentType string) (pieces []Piece) {
	before := "--"
	for _, s := range spans {
		text := before + boundary + "\r\n"
		if contentType != "" {
			text += "Content-Type: " + contentType + "\r\n"
		}
		pieces = append(pieces, Piece{Text: text + "Content-Range: " + s.contentRange(size) + "\r\n\r\n"}, s.piece())
		before = "\r\n--"
	}
	return append(pieces, Piece{Text: before + boundary + "--\r\n"})
}

// boundary returns the multipart boundary. It must not occur in the body, so it is derived from the receive time in
// nanoseconds, which the body's author cannot predict.
func (r *Response) boundary(size int64) string {
	text := strconv.FormatInt(r.Received.UnixNano(), 36) + " " + strconv.FormatInt(size, 36) + r.etag
	digest := sha256.Sum256([]byte(text))
	return hex.EncodeToString(digest[:16])
}
