package demo

import (
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
)

// heldBody is the body of a client's request. A transport closes the body even if it could not connect, but the next
// node still needs it. So heldBody ignores Close until the first Read.
type heldBody struct {
	io.ReadCloser
	touched atomic.Bool
	ended   bool
}

// Read remembers the end of the body. A transport reads once more after the last byte. If the answer has begun by then, the server has
// closed the body. The transport would take that error for a broken request, and cut the answer off.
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
		return nil // ReverseProxy closes the client's body at the end
	}
	return b.ReadCloser.Close()
}

// isDialError reports whether the connection was never made, so that nothing was sent.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// isTimeout reports whether the node was too slow. The balancer then tries no other node, because the client has waited
// long enough.
func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}
