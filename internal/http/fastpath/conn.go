package fastpath

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http/httpguts"
)

// maxHeader is the size of the read buffer. After a longer header, a connection stays on the normal path.
const maxHeader = 8 << 10

// Special values of conn.left.
const (
	unknown    = -1            // the header is incomplete
	everything = math.MaxInt64 // the connection stays on the normal path
)

// conn is a connection as the server sees it. A read never goes past the end of a request, so the server's
// buffer is empty whenever it is idle.
type conn struct {
	net.Conn
	listener *Listener
	ctx      context.Context
	idle     atomic.Bool // the server has finished a request, and has not begun to read the next
	loop     *loop       // nil before the second request, and after a pause

	in    *bufio.Reader
	left  int64 // bytes of the current request that the server has not read
	shown int   // bytes of an incomplete header that the server has read; they remain in the buffer
	post  bool  // the latest request was a POST
}

// parsers holds buffers for http.ReadRequest, which must not consume the connection's.
var parsers = sync.Pool{New: func() any { return new(bufio.Reader) }}

func (c *conn) setState(state http.ConnState) {
	c.idle.Store(state == http.StateIdle)
	if state == http.StateHijacked {
		c.left = everything
	}
	if c.loop != nil && (state == http.StateHijacked || state == http.StateClosed) {
		c.loop.stop()
	}
}

// Read implements net.Conn. If the server is idle, it first serves requests until there is one for the server.
func (c *conn) Read(p []byte) (int, error) {
	background := len(p) == 1 // with such a read, the server watches for a disconnect
	if !background && c.idle.Swap(false) {
		if err := c.nextRequest(); err != nil {
			return 0, err
		}
	}
	if c.left == unknown {
		if _, err := c.in.Peek(c.shown + 1); err != nil {
			return 0, err
		}
		c.frame()
	}
	switch c.left {
	case unknown: // the server applies its timeout, and rejects a bad line at once
		n := copy(p, c.buffered()[c.shown:])
		c.shown += n
		return n, nil
	case 0: // the background read ends when the client disconnects or sends more
		_, err := c.in.Peek(min(c.in.Buffered()+1, maxHeader))
		return 0, err
	case everything:
		return c.in.Read(p)
	}
	n, err := c.in.Read(p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	return n, err
}

// nextRequest advances to the next request that the server must read.
func (c *conn) nextRequest() error {
	switch {
	case c.left != 0:
		c.left = everything
		return nil
	case c.post: // the server must see what follows, or it would go on tolerating an empty line before a request
		c.left = unknown
		return nil
	case c.loop == nil:
		c.loop = newLoop(c)
	}
	err := c.loop.resume()
	_ = c.SetReadDeadline(c.loop.idleAt.Add(c.listener.idleTimeout)) // if this fails, so does the next read
	if !errors.Is(err, errIdle) {
		return err
	}
	c.loop.stop()
	c.loop = nil
	c.left = unknown
	return nil
}

func (c *conn) buffered() []byte {
	all, _ := c.in.Peek(c.in.Buffered()) // cannot fail
	return all
}

// frame sets c.left for the request at the start of the buffer. It returns the request if its length is certain.
func (c *conn) frame() *http.Request {
	length, regular := headerLength(c.buffered())
	if regular && length == 0 && c.in.Buffered() < maxHeader {
		c.left = unknown
		return nil
	}
	parser := parsers.Get().(*bufio.Reader)
	defer parsers.Put(parser)
	parser.Reset(bytes.NewReader(c.buffered()[:length]))
	r, err := http.ReadRequest(parser)
	shown, _ := c.in.Discard(c.shown) // cannot fail
	c.shown = 0
	if err != nil || isDoubtful(r) {
		c.left = everything
		return nil
	}
	c.left = int64(length-shown) + r.ContentLength
	c.post = r.Method == http.MethodPost
	return r
}

// headerLength returns the length of text up to and including its first empty line, or 0 if there is none. It returns
// 0 and false if it finds a line that is folded or ends in a bare LF.
func headerLength(text []byte) (length int, regular bool) {
	for line := range bytes.Lines(text) {
		length += len(line)
		switch {
		case string(line) == "\r\n":
			return length, true
		case line[0] == ' ', line[0] == '\t', line[len(line)-1] == '\n' && !bytes.HasSuffix(line, []byte("\r\n")):
			return 0, false
		}
	}
	return 0, true
}

// isDoubtful reports whether the next request might not begin r.ContentLength bytes after the header of r.
func isDoubtful(r *http.Request) bool {
	for name, values := range r.Header {
		// ReadRequest accepts "Content-Length : 5" as an unknown field.
		if !httpguts.ValidHeaderFieldName(name) || name == "Expect" || name == "Upgrade" {
			return true
		}
		for _, value := range values {
			if !httpguts.ValidHeaderFieldValue(value) {
				return true
			}
		}
	}
	return r.Proto != "HTTP/1.1" || r.TransferEncoding != nil || r.ContentLength >= everything-maxHeader
}

// isPlain reports whether a request that frame has returned may take the fast path. Its target must be a path, since
// ReadRequest otherwise discards the Host field unchecked.
func isPlain(r *http.Request) bool {
	connection := r.Header["Connection"]
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header["Content-Length"] == nil &&
		strings.HasPrefix(r.RequestURI, "/") && r.Host != "" && httpguts.ValidHostHeader(r.Host) &&
		(connection == nil || len(connection) == 1 && strings.EqualFold(connection[0], "keep-alive"))
}

// CloseWrite half-closes the connection. net/http calls it before closing.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
