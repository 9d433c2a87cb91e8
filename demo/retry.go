package demo

import (
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
)

// heldBody keeps a request body open for retries. A transport closes the body even when it fails to connect, so
// heldBody ignores Close until the first Read.
type heldBody struct {
	io.ReadCloser
	touched atomic.Bool
	ended   bool
}

// Read makes EOF sticky. The transport reads once more after the last byte, and if the response has started by then,
// the server has already closed the body. The transport would treat that error as a failed request and truncate the
// response.
func (b *heldBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	b.touched.Store(true)
	n, err := b.ReadCloser.Read(p)
	b.ended = err == io.EOF
	return n, err
}

func (b *heldBody) Close() error {
	if !b.touched.Load() {
		return nil // ReverseProxy closes the original body when it is done
	}
	return b.ReadCloser.Close()
}

// isDialError reports whether the connection was never made, so that nothing was sent.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// isTimeout reports whether err is a timeout. Such requests are not retried, since the client has waited long enough.
func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}
