package api

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"klatch/internal/admin"
	"klatch/internal/http/problem"
)

// awaitOther responds once another node, which is draining, has stopped.
func (c Call) awaitOther(name string) error {
	defer c.SetTimeout(Forever)()
	return c.reportStop(name, c.api.Service.AwaitStopped(c.Context(), name))
}

// drainAndAwaitSelf drains this node, and responds once it has stopped. The node closes its listeners before it hands
// over its part of the store, so the response needs a connection that no server owns.
func (c Call) drainAndAwaitSelf(waitForBalancers bool) error {
	conn, _, err := http.NewResponseController(c.W).Hijack()
	if err != nil {
		return problem.BadRequest("The node can report its own shutdown only over HTTP/1.1. It has not been drained.")
	}
	node := c.api.Service.Node
	node.AfterStop(func(result error) {
		defer conn.Close()
		late := &lateResponse{header: http.Header{}}
		Call{api: c.api, Request: c.Request}.respond(late, func(c Call) error {
			return c.reportStop(node.Name(), result)
		})
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		_ = late.send(conn) // both fail only if the client is gone
	})
	node.Drain(waitForBalancers)
	return nil
}

// reportStop responds with the result of a node's shutdown.
func (c Call) reportStop(name string, result error) error {
	if result != nil {
		return problem.New(http.StatusBadGateway, "drain-incomplete", "The node has not stopped cleanly", "%v.", result)
	}
	return c.writeJSON(http.StatusOK, map[string]any{"node": name, "state": admin.Stopped})
}

// lateResponse is an http.ResponseWriter for a hijacked connection.
type lateResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *lateResponse) Header() http.Header    { return r.header }
func (r *lateResponse) WriteHeader(status int) { r.status = status }

func (r *lateResponse) send(to io.Writer) error {
	response := http.Response{
		StatusCode: r.status, ProtoMajor: 1, ProtoMinor: 1, Header: r.header, Close: true,
		ContentLength: int64(r.Len()), Body: io.NopCloser(r),
	}
	return response.Write(to)
}
