package socket

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"klatch/internal/budget"
	"klatch/internal/http/problem"
)

// requestHead is the first line of a client's message.
type requestHead struct {
	ID      uint64            `json:"id"`
	Cancel  bool              `json:"cancel"`
	Method  string            `json:"method"`
	Path    string            `json:"path"` // with the query
	Headers map[string]string `json:"headers"`
}

// responseHead is the first line of the node's message.
type responseHead struct {
	ID      uint64            `json:"id"`
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
}

// call is a request with its response. To the handler, it is both the request's body and the response writer.
type call struct {
	head requestHead
	held budget.Reservation // covers the request, and later the response
	slot budget.Reservation // see freeCalls

	body      net.Buffers // the part that the handler has not read
	bodyBytes int
	discarded bool // see readBody

	header     http.Header
	status     int    // 0 until the head is written
	response   []byte // the whole message
	written    int    // the size of its body
	overflowed bool   // there was no memory for the response
}

// readBody buffers the rest of a message. If that is too large, or there is no memory for it, readBody only counts it.
// The handler distinguishes the two by the length, and reports the error.
func (c *call) readBody(message *bufio.Reader, headBytes, maxBody int) error {
	for {
		chunk, err := message.Peek(message.Size())
		c.bodyBytes += len(chunk)
		if !c.discarded && c.bodyBytes <= maxBody && c.held.Grow(headBytes+c.bodyBytes) {
			c.body = append(c.body, bytes.Clone(chunk))
		} else {
			c.discarded = true
			c.body = nil
			c.held.Shrink(headBytes)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		_, _ = message.Discard(len(chunk)) // never fails for buffered bytes
	}
}

// request validates the head as net/http would, and combines it with what all requests of the socket share.
func (c *call) request(ctx context.Context, template *http.Request, settable []string) (*http.Request, error) {
	if !httpguts.ValidHeaderFieldName(c.head.Method) { // both are tokens
		return nil, problem.BadRequest("%.20q is not an HTTP method.", c.head.Method)
	}
	target, err := url.ParseRequestURI(c.head.Path)
	if err != nil || !strings.HasPrefix(c.head.Path, "/") {
		return nil, problem.BadRequest("%.100q is not a path with an optional query.", c.head.Path)
	}
	r := template.WithContext(ctx)
	r.Method = c.head.Method
	r.URL = target
	r.RequestURI = c.head.Path
	r.Body = c
	r.ContentLength = int64(c.bodyBytes)
	r.Header = maps.Clone(template.Header)
	for name, value := range c.head.Headers {
		name = http.CanonicalHeaderKey(name)
		if !slices.Contains(settable, name) {
			return nil, problem.BadRequest("A message cannot set the header %.64q, only these: %s.",
				name, strings.Join(settable, ", "))
		}
		if !httpguts.ValidHeaderFieldValue(value) {
			return nil, problem.BadRequest("The header %s contains a control character.", name)
		}
		r.Header[name] = []string{strings.Trim(value, " \t")}
	}
	return r, nil
}

// Read implements io.Reader.
func (c *call) Read(p []byte) (int, error) {
	if c.discarded {
		return 0, budget.ErrExhausted
	}
	return c.body.Read(p)
}

// Close implements io.Closer.
func (*call) Close() error { return nil }

// Header implements http.ResponseWriter.
func (c *call) Header() http.Header { return c.header }

// WriteHeader implements http.ResponseWriter.
func (c *call) WriteHeader(status int) {
	if c.status != 0 {
		return
	}
	c.status = status
	head := responseHead{ID: c.head.ID, Status: status, Headers: make(map[string]string, len(c.header))}
	for name, values := range c.header {
		head.Headers[name] = strings.Join(values, ", ")
	}
	c.response, _ = json.Marshal(head) // never fails for strings and numbers
	c.response = append(c.response, '\n')
}

// Write implements http.ResponseWriter.
func (c *call) Write(p []byte) (int, error) {
	c.WriteHeader(http.StatusOK)
	if c.head.Method == http.MethodHead {
		return len(p), nil
	}
	// An idle node grants half of its budget. If a response needed more, no retry could succeed.
	if needed := min(int64(c.written+len(p)), c.held.Budget.Limit()/2); !c.held.Grow(int(needed)) {
		c.overflowed = true
		return 0, budget.ErrExhausted
	}
	c.written += len(p)
	c.response = append(c.response, p...)
	return len(p), nil
}

// fail replaces the response with a problem document.
func (c *call) fail(cause error) {
	clear(c.header)
	c.status = 0
	c.written = 0
	problem.Of(cause).Write(c)
}
