package caching

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"klatch/internal/http/problem"
)

// This file has the duties of an intermediary (RFC 9110 and 9112) that net/http leaves to its caller.

// endsHere responds to a request that must not be forwarded, and reports whether r is one. It decrements the
// Max-Forwards of other OPTIONS and TRACE requests (RFC 9110, section 7.6.2).
func endsHere(w http.ResponseWriter, r *http.Request) bool {
	switch r.Method {
	case http.MethodConnect:
	case http.MethodOptions, http.MethodTrace:
		hops, err := strconv.ParseUint(r.Header.Get("Max-Forwards"), 10, 31)
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			return false
		}
		if hops > 0 {
			r.Header.Set("Max-Forwards", strconv.FormatUint(hops-1, 10))
			return false
		}
	default:
		return false
	}
	const allowed = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"
	w.Header().Set("Allow", allowed)
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusOK)
	} else {
		problem.MethodNotAllowed(r.Method, allowed).Write(w)
	}
	return true
}

// finalOnly drops interim responses, which an HTTP/1.0 client would take for the final one (RFC 9110, section 15.2).
type finalOnly struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w finalOnly) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Unwrap supports [http.ResponseController].
func (w finalOnly) Unwrap() http.ResponseWriter { return w.ResponseWriter }

var errMalformed = errors.New("malformed origin response")

// isMalformed reports whether an origin request failed because the response header was invalid. net/http has no type
// for parse errors, but wraps them in the same text as I/O errors, which do have types.
func isMalformed(err error) bool {
	if _, network := errors.AsType[net.Error](err); network || errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) {
		return false
	}
	return errors.Is(err, errMalformed) || strings.Contains(err.Error(), "HTTP/1.x transport connection broken")
}

// repairResponse removes the spaces between field names and their colons (RFC 9112, section 5.1). net/http keeps them
// in the name, and so overlooks "Cache-Control : private" or "Content-Length : 5". If the status is invalid or the
// body's length is in doubt, repairResponse closes the body and returns an error.
func repairResponse(response *http.Response, method string) (err error) {
	if response.StatusCode < http.StatusContinue {
		err = fmt.Errorf("%w: status %d", errMalformed, response.StatusCode)
	}
	for written, values := range response.Header {
		if strings.IndexByte(written, ' ') < 0 {
			continue
		}
		delete(response.Header, written)
		switch name := http.CanonicalHeaderKey(strings.TrimRight(written, " ")); {
		case name == "Content-Length" && len(values) == 1 && limitBody(response, method, values[0]):
		case name == "Content-Length" || name == "Transfer-Encoding":
			err = fmt.Errorf("%w: field %q", errMalformed, written)
		case httpguts.ValidHeaderFieldName(name):
			response.Header[name] = append(response.Header[name], values...)
		}
	}
	if err != nil {
		response.Body.Close()
	}
	return err
}

// limitBody applies a Content-Length that net/http overlooked. It returns false if the value is invalid or the response
// has other framing. net/http expects such a body to end with the connection, which it therefore never reuses.
func limitBody(response *http.Response, method, value string) bool {
	length, err := strconv.ParseUint(value, 10, 63)
	if err != nil || response.Header["Content-Length"] != nil || response.TransferEncoding != nil {
		return false
	}
	response.Header["Content-Length"] = []string{value}
	if response.ContentLength < 0 && method != http.MethodHead {
		response.ContentLength = int64(length)
		response.Body = &limitedBody{io.LimitedReader{R: response.Body, N: int64(length)}, response.Body}
	}
	return true
}

// limitedBody ends after N bytes, and fails if there are fewer.
type limitedBody struct {
	io.LimitedReader
	io.Closer
}

// Read implements io.Reader.
func (b *limitedBody) Read(buffer []byte) (int, error) {
	n, err := b.LimitedReader.Read(buffer)
	if err == io.EOF && b.N > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
