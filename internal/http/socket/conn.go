package socket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/http/problem"
	"klatch/store"
)

// conn is one socket. One goroutine reads its messages, and others serve the requests.
type conn struct {
	Options
	ws       *websocket.Conn
	template http.Request  // what all requests share
	message  *bufio.Reader // the message that is being read
	handlers workers
	writing  chan struct{} // a semaphore that lets one response at a time be sent

	mu       sync.Mutex                    // guards the fields below
	cancels  map[uint64]context.CancelFunc // of the requests whose handler has not returned, by ID
	inFlight int                           // those requests, and the ones whose response is being sent
	draining bool
}

func newConn(ws *websocket.Conn, upgrade *http.Request, opts Options) *conn {
	header := http.Header{}
	for _, name := range opts.Inherited {
		if values := upgrade.Header[name]; values != nil {
			header[name] = values
		}
	}
	return &conn{
		Options: opts, ws: ws,
		template: http.Request{
			Proto: upgrade.Proto, ProtoMajor: upgrade.ProtoMajor, ProtoMinor: upgrade.ProtoMinor,
			Host: upgrade.Host, RemoteAddr: upgrade.RemoteAddr, TLS: upgrade.TLS, Header: header,
		},
		message:  bufio.NewReaderSize(nil, maxHeadBytes),
		writing:  make(chan struct{}, 1),
		handlers: workers{next: make(chan func())},
		cancels:  map[uint64]context.CancelFunc{},
	}
}

// protocolError describes a message that cannot get a response, because it has no usable ID.
type protocolError string

func (e protocolError) Error() string { return string(e) }

// serve reads messages until the socket closes, and then cancels the remaining requests and waits for them.
func (c *conn) serve() {
	var err error
	for err == nil {
		err = c.receive()
	}
	if violation, ok := errors.AsType[protocolError](err); ok {
		c.sendClose(websocket.ClosePolicyViolation, violation.Error())
		c.awaitClose()
	}
	c.abort()
	c.mu.Lock()
	for _, cancel := range c.cancels {
		cancel()
	}
	c.mu.Unlock()
	c.handlers.stop()
}

// receive handles the next message. It does not wait for a handler to return. An error ends the socket.
func (c *conn) receive() error {
	head, headBytes, err := c.readHead()
	if err != nil {
		return err
	}
	maxBody, allowed := c.Recheck(&c.template)
	if !allowed {
		defer c.drain()
	}
	c.mu.Lock()
	cancel, running := c.cancels[head.ID]
	c.mu.Unlock()
	switch {
	case head.Cancel && running:
		cancel()
		return nil
	case head.Cancel: // it has crossed the response
		return nil
	case running:
		return protocolError("a request with this ID is in flight")
	}

	next := &call{head: head, header: http.Header{}, held: c.Memory, slot: c.Memory}
	if !next.held.Grow(headBytes) {
		c.refuse(next, budget.ErrExhausted)
		return nil
	}
	if err := next.readBody(c.message, headBytes, maxBody); err != nil {
		next.held.Release()
		return err
	}
	ctx, err := c.admit(next)
	if err != nil {
		c.refuse(next, err)
		return nil
	}
	c.handlers.start(func() { c.run(ctx, next) })
	return nil
}

// readHead waits for the next message, and reads its first line.
func (c *conn) readHead() (head requestHead, size int, err error) {
	_ = c.ws.SetReadDeadline(time.Now().Add(idleTimeout)) // if this fails, so does the read
	_, message, err := c.ws.NextReader()
	if err != nil {
		return head, 0, err
	}
	_ = c.ws.SetReadDeadline(time.Now().Add(transferTimeout))
	c.message.Reset(message)
	line, err := c.message.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return head, 0, protocolError("the first line of a message is over 64 KiB")
	case err != nil && !errors.Is(err, io.EOF):
		return head, 0, err
	case json.Unmarshal(line, &head) != nil || head.ID == 0:
		return head, 0, protocolError("the first line of a message must be a JSON request head with a positive ID")
	}
	return head, len(line), nil
}

// admit counts a request as in flight, and returns its context.
func (c *conn) admit(next *call) (context.Context, error) {
	if err := c.reserveSlot(next); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.draining:
		return nil, store.ErrUnavailable // as for any request to a node that is stopping
	case c.inFlight >= maxCalls:
		return nil, overloaded("The socket has too many requests in flight.")
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancels[next.head.ID] = cancel
	c.inFlight++
	return ctx, nil
}

// reserveSlot reserves the memory for a request beyond freeCalls. While it waits, no message is read. A burst is thus
// served at the node's pace, and a flood cannot keep a processor busy with refusals.
func (c *conn) reserveSlot(next *call) error {
	c.mu.Lock()
	free := c.inFlight < freeCalls
	c.mu.Unlock()
	if free {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), slotTimeout)
	defer cancel()
	return next.slot.Await(ctx, callBytes)
}

func overloaded(cause string) problem.Problem {
	return problem.New(http.StatusServiceUnavailable, "overloaded", "The node is overloaded",
		"%s No changes were made. Try again later, or on another node.", cause).Retry(1)
}

// refuse responds to a request that was not admitted. It blocks the reader, so a client that reads no responses cannot
// pile them up.
func (c *conn) refuse(refused *call, cause error) {
	refused.fail(cause)
	c.send(refused)
}

// run serves an admitted request.
func (c *conn) run(ctx context.Context, admitted *call) {
	if err := c.handle(ctx, admitted); err != nil {
		admitted.fail(err)
	}
	// The client may reuse the ID as soon as it has the response.
	c.mu.Lock()
	c.cancels[admitted.head.ID]()
	delete(c.cancels, admitted.head.ID)
	c.mu.Unlock()

	c.send(admitted)
	c.mu.Lock()
	c.inFlight--
	last := c.draining && c.inFlight == 0
	c.mu.Unlock()
	if last {
		c.goAway()
	}
}

// handle passes a request to the handler. An error replaces whatever the handler has written.
func (c *conn) handle(ctx context.Context, admitted *call) (err error) {
	if ctx.Err() != nil { // as after a pause of the node, when the socket is full of requests that have timed out
		return overloaded("The request was canceled before it began.")
	}
	request, err := admitted.request(ctx, &c.template, c.Settable)
	if err != nil {
		return err
	}
	defer func() {
		if cause := recover(); cause != nil { // as in net/http, a bug fails only its request
			c.Logger.Error("a request panicked", zap.Any("cause", cause), zap.Stack("stack"))
			err = store.ErrAmbiguous
		}
	}()
	c.Handler.ServeHTTP(admitted, request)
	switch {
	case !admitted.overflowed:
		return nil
	case request.Method == http.MethodGet:
		return budget.ErrExhausted
	default:
		return store.ErrAmbiguous // the write may have been applied, which ErrExhausted would deny
	}
}

// send writes a call's response and releases its memory. If the client reads too slowly, send ends the socket.
func (c *conn) send(done *call) {
	defer done.slot.Release()
	defer done.held.Release()
	done.body = nil // the handler may have left it unread, and released its memory
	done.WriteHeader(http.StatusOK)
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	_ = c.ws.SetWriteDeadline(time.Now().Add(transferTimeout)) // never fails
	err := c.ws.WriteMessage(websocket.BinaryMessage, done.response)
	if err != nil && !errors.Is(err, websocket.ErrCloseSent) {
		c.abort()
	}
}

// drain refuses further requests. The socket closes after its last response.
func (c *conn) drain() {
	c.mu.Lock()
	idle := !c.draining && c.inFlight == 0
	c.draining = true
	c.mu.Unlock()
	if idle {
		c.goAway()
	}
}

// goAway starts the closing handshake. Closing the connection at once could reset it before the client has read the
// last responses (RFC 6455, section 1.4).
func (c *conn) goAway() {
	c.sendClose(websocket.CloseGoingAway, "")
	time.AfterFunc(closeTimeout, c.abort)
}

// awaitClose discards messages until the client has acknowledged a close frame. Closing a connection that has unread
// data resets it, and the client would not learn the reason.
func (c *conn) awaitClose() {
	err := c.ws.SetReadDeadline(time.Now().Add(closeTimeout))
	for err == nil {
		_, _, err = c.ws.NextReader()
	}
}

func (c *conn) sendClose(code int, reason string) {
	frame := websocket.FormatCloseMessage(code, reason)
	_ = c.ws.WriteControl(websocket.CloseMessage, frame, time.Now().Add(closeTimeout)) // abort follows anyway
}

// abort closes the connection, which ends serve.
func (c *conn) abort() { _ = c.ws.Close() } // it may be closed already
