package loadgen

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Error is a failed request. A [Recorder] counts errors by kind.
type Error struct{ Kind, Detail string }

func (e *Error) Error() string { return e.Kind + ": " + e.Detail }

// Errorf returns an [*Error] of the given kind.
func Errorf(kind, format string, args ...any) error {
	return &Error{kind, fmt.Sprintf(format, args...)}
}

const (
	maxIdleConns = 10_000
	maxBody      = 64 << 20
)

// Request is an HTTP request and the expectations for its response.
type Request struct {
	Method string // default GET
	URL    string
	Host   string // default: that of URL
	Header http.Header
	Body   any // if not nil, is sent as JSON; Header is then ignored

	Accept []int // statuses other than 2xx that count as success
	JSON   any   // if not nil, receives the decoded response body
}

// Response is what remains of an HTTP response after its body has been consumed.
type Response struct {
	StatusCode int
	Header     http.Header
	Cookies    []*http.Cookie // from Set-Cookie
}

// Try sends a request and consumes the response body. It returns a failure, as an [*Error] of kind TRANSPORT,
// STATUS nnn or BODY, instead of ending the benchmark.
func (r *Runner) Try(ctx context.Context, q Request) (*Response, error) {
	var body []byte
	if q.Body != nil {
		body, _ = json.Marshal(q.Body) // benchmarks send only strings and integers, which cannot fail
		q.Header = http.Header{"Content-Type": {"application/json"}}
	}
	request, err := http.NewRequestWithContext(ctx, q.Method, q.URL, bytes.NewReader(body))
	if err != nil {
		return nil, Errorf("REQUEST", "%v", err)
	}
	request.Host = q.Host
	maps.Copy(request.Header, q.Header)
	response, err := r.Client.Do(request)
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(io.LimitReader(response.Body, maxBody))
	}
	if err != nil {
		return nil, Errorf("TRANSPORT", "%v", err)
	}
	if status := response.StatusCode; status/100 != 2 && !slices.Contains(q.Accept, status) {
		return nil, Errorf(fmt.Sprint("STATUS ", status), "%.200s", strings.Join(strings.Fields(string(body)), " "))
	}
	if q.JSON != nil {
		if err := json.Unmarshal(body, q.JSON); err != nil {
			return nil, Errorf("BODY", "%v", err)
		}
	}
	return &Response{StatusCode: response.StatusCode, Header: response.Header, Cookies: response.Cookies()}, nil
}

// Conn is an HTTP/1.1 client with a single connection, for benchmarks in which the client's overhead matters. It needs
// a third of the CPU time of an [http.Client], because it does not hand requests to other goroutines. It is not safe
// for concurrent use.
type Conn struct {
	Address string        // host:port; call Close before changing it
	Timeout time.Duration // per request
	Header  string        // lines that end in CRLF, including Host; by default, only a Host

	conn   net.Conn // nil while disconnected
	reader *bufio.Reader
}

// Send sends a request, connecting first if necessary, and passes the response to read. It disconnects after an error.
func (c *Conn) Send(method, target, body string, read func(*http.Response) error) (err error) {
	if c.conn == nil {
		if c.conn, err = net.DialTimeout("tcp", c.Address, c.Timeout); err != nil {
			return err
		}
		c.reader = bufio.NewReaderSize(c.conn, 64<<10)
	}
	_ = c.conn.SetDeadline(time.Now().Add(c.Timeout)) // if this fails, so does the write
	header := cmp.Or(c.Header, "Host: bench.test\r\n")
	if method != http.MethodGet { // RFC 9110, section 8.6
		header += fmt.Sprintf("Content-Length: %d\r\n", len(body))
	}
	_, err = fmt.Fprintf(c.conn, "%s %s HTTP/1.1\r\n%s\r\n%s", method, target, header, body)
	var response *http.Response
	if err == nil {
		response, err = http.ReadResponse(c.reader, nil)
	}
	if err == nil {
		defer response.Body.Close()
		err = read(response)
	}
	if err != nil || response.Close {
		c.Close()
	}
	return err
}

// Close disconnects. The next request reconnects.
func (c *Conn) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
