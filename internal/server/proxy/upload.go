package proxy

import (
	"io"
	"net/http"
	"sync/atomic"

	"klatch/internal/server/pace"
	"klatch/internal/web/inbound"
)

// upload is the body of a request.
type upload struct {
	io.ReadCloser
	ended  atomic.Bool // the body has been read to its end
	broken atomic.Bool // the body could not be read to its end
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

// withUpload allows the origin to answer before it has received the whole body. It returns the request with an upload as its
// body.
func withUpload(w http.ResponseWriter, r *http.Request) *http.Request {
	_ = http.NewResponseController(w).EnableFullDuplex() // fails for writers that cannot; the answer then waits for the body
	r = r.WithContext(r.Context())
	r.Body = &upload{ReadCloser: r.Body}
	return r
}

// stopPacing ends the check of the minimum rate for the rest of the client's body. Call it when the origin has begun to answer.
// From then on, the client may wait for a part of the answer before it sends more.
func stopPacing(client *http.Request) {
	if body := pacedBody(client); body != nil {
		body.StopPacing()
	}
}

// pacedBody returns the body of a request if the node checks the minimum rate of this body, and otherwise nil.
func pacedBody(client *http.Request) *pace.Body {
	if body, ok := client.Body.(*upload); ok {
		paced, _ := body.ReadCloser.(*pace.Body)
		return paced
	}
	return nil
}

// closeAfterUpload closes the client's connection after the answer in two cases:
//   - The origin has answered before the end of the request's body. Otherwise net/http panics: in full duplex mode, it cannot
//     find the next request after the unread rest of the body.
//   - [inbound.ClosesConnection] asks for it. Interim responses have removed the field that inbound.Check has set.
func closeAfterUpload(client *http.Request, answer http.Header) {
	body, ok := client.Body.(*upload)
	if ok && client.ProtoMajor == 1 && !body.ended.Load() || inbound.ClosesConnection(client) {
		answer.Set("Connection", "close")
	}
}
