package house

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"klatch/internal/clock"
	"klatch/internal/loadgen"
)

const (
	victim = 0 // the server that is killed

	attemptTimeout = 5 * time.Second      // then the client fails over
	callTimeout    = 30 * time.Second     // then the run fails
	retryBackoff   = 2 * time.Millisecond // after both servers have failed
)

// client uses one server until a request fails there, and then the other.
type client struct {
	loadgen.Conn
	run     *run
	name    string
	server  int
	padding int // minimum size of a reply
}

// reply is the outcome of a call.
type reply struct {
	probe
	status  int
	body    []byte
	server  int // that replied
	retries int
}

// call calls a method with JSON arguments, retrying until a server replies. The status must be 200, except that the
// casino may refuse a bet during a round.
func (c *client) call(method, arguments string) (r reply) {
	target := fmt.Sprintf("/%s?client=%s&reply=%d", method, c.name, c.padding)
	for start := time.Now(); ; r.retries++ {
		c.Address, c.Timeout, r.server = c.run.servers.Addresses[c.server], attemptTimeout, c.server
		err := c.Send(http.MethodPost, target, arguments, r.read)
		if err == nil {
			break
		}
		c.server = 1 - c.server
		if r.retries%2 == 1 && (clock.Sleep(c.run.Context, retryBackoff) != nil || time.Since(start) > callTimeout) {
			c.run.Check(fmt.Errorf("%s failed on both servers: %w", method, err))
		}
	}
	refused := r.status == http.StatusConflict && c.name == gamblerName
	if r.status != http.StatusOK && !refused || r.Method != method || r.Client != c.name {
		c.run.Check(fmt.Errorf("%s of client %s: got %d %s, %+v", method, c.name, r.status, r.body, r.probe))
	}
	return r
}

// read reads a response. It returns an error if the request should be retried.
func (r *reply) read(response *http.Response) (err error) {
	if r.body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	r.status = response.StatusCode
	if r.status == http.StatusServiceUnavailable {
		return fmt.Errorf("%s", r.body)
	}
	return json.Unmarshal([]byte(response.Header.Get(probeHeader)), &r.probe)
}
