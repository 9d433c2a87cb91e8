package caching

import (
	"io"
	"net/http"
	"sync/atomic"

	"klatch/internal/http/inbound"
	"klatch/internal/http/pace"
)

// upload wraps a request body to track how reading ended.
type upload struct {
	io.ReadCloser
	ended  atomic.Bool // reached EOF
	broken atomic.Bool // a read failed
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	if err == io.EOF {
		u.ended.Store(true)
	} else if err != nil {
		u.broken.Store(true)
	}
	return n, err
}

// withUpload enables full duplex, so that the origin can respond before it has the whole body, and returns r with its
// body wrapped in an upload.
func withUpload(w http.ResponseWriter, r *http.Request) *http.Request {
	// If full duplex is unsupported, the response waits for the body.
	_ = http.NewResponseController(w).EnableFullDuplex()
	r = r.WithContext(r.Context())
	r.Body = &upload{ReadCloser: r.Body}
	return r
}

// pacedBody returns the request body if it is subject to a minimum rate, or nil.
func pacedBody(client *http.Request) *pace.Body {
	if body, ok := client.Body.(*upload); ok {
		paced, _ := body.ReadCloser.(*pace.Body)
		return paced
	}
	return nil
}

// closeAfterUpload sets Connection: close on the response in two cases:
//   - The origin responded before the end of the request body. In full duplex mode, net/http cannot find the next
//     request behind the unread remainder and would panic.
//   - [inbound.ClosesConnection] requires it. Interim responses clear the field set by inbound.Check.
func closeAfterUpload(client *http.Request, reply http.Header) {
	body, ok := client.Body.(*upload)
	if ok && client.ProtoMajor == 1 && !body.ended.Load() || inbound.ClosesConnection(client) {
		reply.Set("Connection", "close")
	}
}
