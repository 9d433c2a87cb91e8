package house

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"klatch/internal/sys/clock"
)

const (
	replyTimeout = 5 * time.Second        // then the client repeats the request at the other server
	giveUpAfter  = 30 * time.Second       // then the run has failed
	repeatPause  = 2 * time.Millisecond   // after both servers have failed
	anyReply     = 0                      // no padding
	firstServer  = 0                      // the one that is killed
	otherServer  = 1 - firstServer        // the one that survives
	maxReply     = 1 << 20                // bytes
	dialTimeout  = 500 * time.Millisecond // on this machine, a server accepts at once
)

// client sends its requests one after the other. It uses one server until a request fails there, and then the other one.
type client struct {
	name      string
	addresses [2]string
	server    int

	conn   net.Conn // nil if no connection is open
	reader *bufio.Reader
}

func newClient(name string, c *cluster, server int) *client {
	return &client{name: name, addresses: c.addresses, server: server, reader: bufio.NewReader(nil)}
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// answer is the reply to a request.
type answer struct {
	status int
	body   []byte
	probe  probe
	server int // the server that has answered
	failed int // how often the request had no answer before
}

// call calls a method until it has an answer. arguments is JSON.
func (c *client) call(ctx context.Context, method, arguments string, reply int) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, giveUpAfter)
	defer cancel()
	for failed := 0; ; {
		a, err := c.exchange(method, arguments, reply)
		if err == nil && a.status != http.StatusServiceUnavailable {
			a.server, a.failed = c.server, failed
			return a, nil
		}
		if err == nil {
			err = fmt.Errorf("%s", a.body)
		}
		c.close()
		c.server = 1 - c.server
		if failed++; failed%2 == 0 && clock.Sleep(ctx, repeatPause) != nil {
			return a, fmt.Errorf("%s has no answer from either server: %w", method, err)
		}
	}
}

// exchange sends a request and reads the reply.
func (c *client) exchange(method, arguments string, reply int) (a answer, err error) {
	if c.conn == nil {
		if c.conn, err = net.DialTimeout("tcp", c.addresses[c.server], dialTimeout); err != nil {
			c.conn = nil
			return a, err
		}
		c.reader.Reset(c.conn)
	}
	if err := c.conn.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return a, err
	}
	if _, err := fmt.Fprintf(c.conn, "POST /%s?client=%s&reply=%d HTTP/1.1\r\nHost: house.test\r\nContent-Length: %d\r\n\r\n%s",
		method, c.name, reply, len(arguments), arguments); err != nil {
		return a, err
	}
	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return a, err
	}
	defer response.Body.Close()
	if a.body, err = io.ReadAll(io.LimitReader(response.Body, maxReply)); err != nil {
		return a, err
	}
	a.status = response.StatusCode
	return a, json.Unmarshal([]byte(response.Header.Get(probeHeader)), &a.probe)
}
