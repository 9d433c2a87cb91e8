package session

import (
	"context"
	"net/http"
	"strings"
	"time"
)

// eventStream is the state of a response that consists of server-sent events.
type eventStream struct {
	stopWatch context.CancelFunc // nil until the handler has seen a logged-in user
}

func isEventStream(header http.Header) bool {
	const want = "text/event-stream"
	values := header["Content-Type"]
	return len(values) > 0 && len(values[0]) >= len(want) && strings.EqualFold(values[0][:len(want)], want)
}

// watchStream arranges for an event stream to end with its login, like a WebSocket. It runs at each write, because the
// handler may read its session after the first. The caller must hold w.sending.
func (w *responseWriter) watchStream() {
	if w.stream.stopWatch == nil && !w.released {
		w.stream.stopWatch = w.current.afterLogout(w.endStream)
	}
}

// endStream makes the handler's writes fail with ErrGone. It also lets the connection's deadlines pass, which
// interrupts a blocked write, and makes net/http cancel the request's context.
func (w *responseWriter) endStream() {
	w.mu.Lock()
	if !w.released { // afterwards, the connection may be serving another request
		controller, past := http.NewResponseController(w.to), time.Unix(1, 0)
		_ = controller.SetWriteDeadline(past) // without deadlines, the stream ends at its next write
		_ = controller.SetReadDeadline(past)
	}
	w.mu.Unlock()

	w.sending.Lock()
	defer w.sending.Unlock()
	if !w.released {
		w.err = ErrGone
	}
}
