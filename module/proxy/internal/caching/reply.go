package caching

import (
	"io"
	"net/http"

	"klatch/internal/budget"
	"klatch/module/proxy/internal/httpcache"
)

// bodyFor returns the parts of o's body selected by reply. The caller must close it.
func (o *object) bodyFor(buffers *budget.Budget, reply httpcache.Reply) io.ReadCloser {
	if reply.Whole {
		reply.Pieces = []httpcache.Piece{{Length: o.length()}}
	}
	if len(reply.Pieces) == 0 {
		return http.NoBody
	}
	body := &pinnedBody{}
	body.Reader = joinPieces(reply.Pieces, func(offset, length int64) io.Reader {
		reader, unpin := o.reader(buffers, offset, length)
		if unpin != nil {
			body.unpin = append(body.unpin, unpin)
		}
		return reader
	})
	return body
}

// responseFrom converts a stored response to an http.Response for RoundTrip. cookies holds this client's Set-Cookie
// values, if any.
func (t *transport) responseFrom(m *miss, o *object, cookies []string) *http.Response {
	o = t.cache.gzip.negotiate(m.key, o, m.client.Header, m.effect)
	header := http.Header{}
	reply := o.Reply(header, m.client.Method, m.client.Header, o.length(), t.opts.Now())
	if cookies != nil {
		header["Set-Cookie"] = cookies
	}
	return &http.Response{
		StatusCode: reply.Status, Header: header,
		ContentLength: lengthOf(reply, o.length()), Body: o.bodyFor(t.opts.Buffers, reply),
	}
}
