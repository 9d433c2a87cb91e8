package api

import (
	"cmp"
	"io"
	"maps"
	"net/http"
	"time"

	"klatch/internal/sys/budget"
)

// This file reserves memory from Options.Buffers for large request and response bodies.

// newReservation returns an empty reservation for the request's tenant.
func (c call) newReservation() *budget.Reservation {
	held := &budget.Reservation{Budget: c.Buffers}
	if c.Tenant != nil {
		held.Account = c.Space
	}
	return held
}

// withMemory runs h with a reservation for the request body, if that may be large. If there is no room for the response
// to a GET, withMemory waits for the room and runs h again: waiting with the response in hand would defeat the budget.
func (c call) withMemory(h handler) error {
	if c.ContentLength < 0 || c.ContentLength > budget.Small {
		c.held = c.newReservation()
		defer c.held.Release()
	}
	err := h(c)
	refused, ok := err.(noRoomError)
	if !ok {
		return err
	}
	c.held = c.newReservation()
	defer c.held.Release()
	if err := c.held.Await(c.Context(), refused.bytes); err != nil {
		return err
	}
	return h(c)
}

// noRoomError reports that the budget has no room for a response, and that nothing has been written.
type noRoomError struct{ bytes int }

func (e noRoomError) Error() string { return e.Unwrap().Error() }
func (noRoomError) Unwrap() error   { return budget.ErrExhausted }

// reserveResponse extends c.held to cover a response body.
func (c call) reserveResponse(bytes int) error {
	switch {
	case c.Method == http.MethodHead || c.held.Grow(bytes):
	case c.Method == http.MethodGet:
		maps.DeleteFunc(c.w.Header(), func(name string, _ []string) bool { // these describe the refused body
			return name != "Connection" && name != "Klatch-Node" && name != "Klatch-Degraded"
		})
		return noRoomError{bytes}
	default:
		// A write has been applied, so its response cannot be refused. The client must read it promptly instead. Only
		// test connections lack deadlines.
		_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(budget.MaxWait))
	}
	return nil
}

// bufferBody reads a request body that fails after limit bytes. If there is no memory for it, bufferBody discards it,
// so that the client can read the response, and returns budget.ErrExhausted.
func (c call) bufferBody(body io.Reader, limit int) ([]byte, error) {
	if c.held == nil {
		return io.ReadAll(body)
	}
	var text []byte
	for {
		if len(text) == cap(text) {
			size := min(max(int(c.ContentLength), 2*len(text), 4<<10), limit) + 1 // the extra byte detects the end
			if c.ContentLength > int64(limit) || c.held.Await(c.Context(), size) != nil {
				_, err := io.Copy(io.Discard, body)
				return nil, cmp.Or(err, budget.ErrExhausted)
			}
			text = append(make([]byte, 0, size), text...)
		}
		n, err := body.Read(text[len(text):cap(text)])
		if text = text[:len(text)+n]; err == io.EOF {
			return text, nil
		} else if err != nil {
			return nil, err
		}
	}
}
