package fastpath

import (
	"bufio"
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// response is the ResponseWriter of the fast path. It writes only responses whose header net/http would send as it is,
// and leaves the fast path for all others.
type response struct {
	loop   *loop
	normal http.ResponseWriter // set once the request has left
	head   bool                // the request is a HEAD
	header http.Header
	names  []string // the valid field names of an earlier response, sorted

	started bool          // the header has been written on the fast path
	left    int64         // bytes of the body that are still due
	out     *bufio.Writer // like the server's, so package pace joins it and the rest of a large body in one writev
}

func (w *response) leave() {
	if w.normal == nil && !w.started {
		w.loop.awaitServer()
	}
}

// Header implements http.ResponseWriter.
func (w *response) Header() http.Header {
	if w.normal != nil {
		return w.normal.Header()
	}
	return w.header
}

// WriteHeader implements http.ResponseWriter.
func (w *response) WriteHeader(status int) {
	if w.started {
		return
	}
	length, complete := bodyLength(status, w.header)
	if !complete || w.normal != nil {
		w.leave()
		w.normal.WriteHeader(status)
		return
	}
	w.started = true
	w.left = length
	text := append(w.out.AvailableBuffer(), "HTTP/1.1 "...)
	text = strconv.AppendInt(text, int64(status), 10)
	text = append(text, " "+http.StatusText(status)+"\r\n"...)
	_, _ = w.out.Write(text) // out keeps an error for Flush
	if !w.writeSameFields() {
		_ = w.header.Write(w.out)
		w.names = slices.AppendSeq(w.names[:0], maps.Keys(w.header))
		w.names = slices.DeleteFunc(w.names, func(name string) bool { return !httpguts.ValidHeaderFieldName(name) })
		slices.Sort(w.names)
	}
	_, _ = w.out.WriteString("\r\n")
}

// writeSameFields is like Header.Write, but saves checking and sorting the names. It writes nothing and returns false
// if a field is not in w.names, or has a line break.
func (w *response) writeSameFields() bool {
	text, missing := w.out.AvailableBuffer(), len(w.header)
	for _, name := range w.names {
		values, ok := w.header[name]
		if ok {
			missing--
		}
		for _, value := range values {
			if strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
				return false
			}
			text = append(append(text, name...), ": "...)
			text = append(append(text, textproto.TrimString(value)...), "\r\n"...)
		}
	}
	if missing == 0 {
		_, _ = w.out.Write(text) // out keeps an error for Flush
	}
	return missing == 0
}

// bodyLength returns the length of a response's body, or false if net/http would add, remove or act on a field.
func bodyLength(status int, header http.Header) (int64, bool) {
	types, typed := header["Content-Type"]
	lengths := header["Content-Length"]
	switch {
	case header["Date"] == nil, status < http.StatusOK, status == http.StatusNoContent, http.StatusText(status) == "",
		header["Connection"] != nil, header["Transfer-Encoding"] != nil, header["Trailer"] != nil:
		return 0, false
	case status == http.StatusNotModified:
		return 0, types == nil && lengths == nil
	case !typed || len(lengths) != 1:
		return 0, false
	}
	length, err := strconv.ParseUint(lengths[0], 10, 63)
	return int64(length), err == nil
}

// Write implements http.ResponseWriter.
func (w *response) Write(p []byte) (int, error) {
	w.leave() // if there was no WriteHeader
	if w.normal != nil {
		return w.normal.Write(p)
	}
	w.left -= int64(len(p))
	switch {
	case w.left < 0:
		return 0, http.ErrContentLength
	case w.head:
		return len(p), nil
	}
	return w.out.Write(p)
}

// FlushError is called by http.ResponseController.
func (w *response) FlushError() error {
	w.leave() // if there was no WriteHeader
	if w.normal != nil {
		return http.NewResponseController(w.normal).Flush()
	}
	return w.out.Flush()
}

// finish completes the response. After an error, the connection must be closed.
func (w *response) finish() error {
	w.leave() // if there was no WriteHeader
	if w.normal != nil {
		return nil
	}
	if err := w.out.Flush(); err != nil || w.left == 0 || w.head {
		return err
	}
	return http.ErrContentLength
}
