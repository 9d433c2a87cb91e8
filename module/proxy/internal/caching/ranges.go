package caching

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

// A range request that misses fetches the whole response, and its ranges are cut from the body as that arrives. The
// origin gets the Range field only in two cases:
//
//   - The response cannot be cached. The first request finds that out and sets a hit-for-miss marker for the others.
//   - The range is so far ahead of the fetch that the client would have to wait for it.
const (
	// nearBytes is how much of a body may have to arrive before the start of a range, without a limit on the time.
	nearBytes = 4 << 20
	// seekTime is how long a request waits for a fetch to come within nearBytes of its range.
	seekTime = 500 * time.Millisecond
	// maxSkipped is how many bytes of an uncacheable body may be discarded to save a second origin request.
	maxSkipped = 64 << 10
)

// hasRange reports whether the client requested part of the response.
func (m *miss) hasRange() bool { return m.client.Header["Range"] != nil }

// replyFor evaluates m's preconditions and ranges against a response whose body has the given size.
func (m *miss) replyFor(r *httpcache.Response, size int64, now time.Time) httpcache.Reply {
	return r.Reply(http.Header{}, http.MethodGet, m.client.Header, size, now)
}

// isSequential reports whether reply can be produced in a single pass over the body.
func isSequential(reply httpcache.Reply) bool {
	var at int64
	for _, piece := range reply.Pieces {
		if piece.Text == "" {
			if piece.Offset < at {
				return false
			}
			at = piece.Offset + piece.Length
		}
	}
	return reply.Status != http.StatusNotModified
}

// lastStart returns the highest offset at which a range of reply starts, or 0 if it has none.
func lastStart(reply httpcache.Reply) (offset int64) {
	for _, piece := range reply.Pieces {
		offset = max(offset, piece.Offset)
	}
	return offset
}

// lengthOf returns the length of the body that reply selects from one of the given size.
func lengthOf(reply httpcache.Reply, size int64) (length int64) {
	if reply.Whole {
		return size
	}
	for _, piece := range reply.Pieces {
		length += piece.Length + int64(len(piece.Text))
	}
	return length
}

// joinPieces returns the body that consists of pieces. section returns a reader for a range of the whole body.
func joinPieces(pieces []httpcache.Piece, section func(offset, length int64) io.Reader) io.Reader {
	if len(pieces) == 1 { // copying from a MultiReader allocates 32 KiB
		return section(pieces[0].Offset, pieces[0].Length)
	}
	readers := make([]io.Reader, len(pieces))
	for i, piece := range pieces {
		if piece.Text != "" {
			readers[i] = strings.NewReader(piece.Text)
		} else {
			readers[i] = section(piece.Offset, piece.Length)
		}
	}
	return io.MultiReader(readers...)
}

// cut reduces a whole response, described by head, to the ranges that m requests. It leaves the response unchanged if
// that takes more than one pass over the body, or if the length is unknown.
func (m *miss) cut(head *httpcache.Response, response *http.Response, now time.Time) *http.Response {
	size := response.ContentLength
	if !m.hasRange() || size < 0 {
		return response
	}
	if reply := m.replyFor(head, size, now); reply.Whole || !isSequential(reply) {
		return response
	}
	hasAge := response.Header["Age"] != nil
	reply := head.Reply(response.Header, http.MethodGet, m.client.Header, size, now)
	if !hasAge {
		delete(response.Header, "Age") // it would mean that the origin was not contacted
	}
	whole, at := response.Body, int64(0)
	response.StatusCode = reply.Status
	response.ContentLength = lengthOf(reply, size)
	response.Trailer = nil
	response.Body = &resumedBody{joinPieces(reply.Pieces, func(offset, length int64) io.Reader {
		skip := offset - at
		at = offset + length
		return &streamSection{whole, skip, length}
	}), whole}
	return response
}

// streamSection reads length bytes from a stream, after discarding skip bytes.
type streamSection struct {
	stream       io.Reader
	skip, length int64
}

// Read implements io.Reader.
func (s *streamSection) Read(p []byte) (n int, err error) {
	if s.length == 0 {
		return 0, io.EOF
	}
	if s.skip > 0 {
		_, err = io.CopyN(io.Discard, s.stream, s.skip)
		s.skip = 0
	}
	if err == nil {
		n, err = s.stream.Read(p[:min(int64(len(p)), s.length)])
		s.length -= int64(n)
	}
	if err == io.EOF && s.length > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// ownRange serves a range request from own, a whole response that turned out not to be cacheable. If the ranges are
// not near the start of its body, it abandons the response and requests them from the origin.
func (fe *fetcher) ownRange(ctx context.Context, m *miss, own *ownResponse, out *http.Request) (result, error) {
	whole := own.response
	if whole.StatusCode != http.StatusOK {
		return own, nil
	}
	if whole.ContentLength >= 0 {
		now := fe.opts.Now()
		head := fe.opts.Policy.Restore(httpcache.Head{
			Status: whole.StatusCode, Header: whole.Header.Clone(), Requested: now, Received: now,
		})
		reply := m.replyFor(head, whole.ContentLength, now)
		if isSequential(reply) && lastStart(reply) <= maxSkipped {
			m.cut(head, whole, now) //nolint:bodyclose // changes whole in place
			return own, nil
		}
	} else if m.client.Header.Get("Range") == "bytes=0-" {
		return own, nil // a 206 would need the length
	}
	whole.Body.Close()
	response, _, err := fe.origin.call(m, out.Clone(ctx)) //nolint:bodyclose // the result owns the body
	if err != nil {
		return nil, err
	}
	return &ownResponse{response: response, reason: own.reason}, nil
}

// isFarAhead reports whether m requests a range that the finished flight f will not receive soon. It waits for up to
// seekTime. If the length of the body is unknown, no range can be served before its end.
func (t *transport) isFarAhead(ctx context.Context, m *miss, f *flight) bool {
	r, streaming := f.result.(*streamingResponse)
	if !streaming || !m.hasRange() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, seekTime)
	defer cancel()
	size := r.original.ContentLength
	if size < 0 {
		return r.stored.Status == http.StatusOK && !r.body.arrives(ctx, t.opts.MaxObject)
	}
	if near := lastStart(m.replyFor(r.stored, size, t.opts.Now())) - nearBytes; near > 0 {
		return !r.body.arrives(ctx, int(near)) && ctx.Err() != nil
	}
	return false
}
