package caching

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"klatch/internal/http/problem"
)

// drainMargin is the time that interrupted requests have to finish before the deadline of a shutdown.
const drainMargin = time.Second

// errStopping is the cause with which Drain interrupts a request.
var errStopping = errors.New("the node is shutting down")

var nodeStopping = problem.New(http.StatusServiceUnavailable, "shutting-down", "The server is shutting down",
	"Try again.").Retry(1)

// phase is a stage of the shutdown. Its context is done once the stage has begun.
type phase struct {
	context.Context
	begin context.CancelFunc
}

func newPhase() phase {
	ctx, begin := context.WithCancel(context.Background())
	return phase{ctx, begin}
}

// Drain ends the requests that would outlast a graceful shutdown, whose deadline is that of ctx. It does not block.
//
// Event streams and WebSockets end at once, and their clients reconnect. Long polls and other streams look like slow
// responses, so they run until shortly before the deadline. Then a GET or HEAD without a response gets 503, and a body
// of unknown length is aborted. Drain never interrupts a body of known length, or a write that awaits its response.
func (p *Proxy) Drain(ctx context.Context) {
	p.forwarder.draining.begin()
	if deadline, ok := ctx.Deadline(); ok {
		timer := time.AfterFunc(time.Until(deadline)-drainMargin, p.forwarder.overdue.begin)
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
}

// interruptAt cancels the request when the phase begins, instead of at any phase set earlier.
func (m *miss) interruptAt(when phase) {
	m.neverInterrupt()
	m.stopInterrupt = context.AfterFunc(when, func() { m.cancel(errStopping) })
}

// neverInterrupt undoes interruptAt.
func (m *miss) neverInterrupt() {
	if m.stopInterrupt != nil {
		m.stopInterrupt()
	}
}

// drainRequest decides when a shutdown interrupts a request that has no response yet.
func (fw *forwarder) drainRequest(m *miss) {
	if m.client.Method == http.MethodGet || m.client.Method == http.MethodHead {
		m.interruptAt(fw.overdue)
	}
}

// drainResponse decides when a shutdown interrupts a response.
func (fw *forwarder) drainResponse(m *miss, response *http.Response) {
	switch {
	case response.StatusCode == http.StatusSwitchingProtocols:
		m.interruptAt(fw.draining)
	case m.client.Method == http.MethodGet && isEventStream(response): // clients do not repeat other methods
		m.interruptAt(fw.draining)
		response.Body = eventStream{response.Body, response.Request.Context()}
	case response.ContentLength < 0:
		m.interruptAt(fw.overdue)
	default:
		m.neverInterrupt()
	}
}

// eventStream is a body that ends without an error when it is interrupted. Clients discard an incomplete event.
type eventStream struct {
	io.ReadCloser
	request context.Context
}

// Read implements io.Reader.
func (s eventStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if err != nil && errors.Is(context.Cause(s.request), errStopping) {
		err = io.EOF
	}
	return n, err
}
