// Package cacheclient loads the application caches of real nodes, for tests and benchmarks. It follows
// docs/contributing/cache-protocol.md, but keeps no values, so every read shows what the nodes hold.
package cacheclient

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

const (
	attemptTimeout = 5 * time.Second
	callTimeout    = 2 * testcluster.Timeout // outlasts every fault that a test injects
	retryPause     = 20 * time.Millisecond
	valuesType     = "application/vnd.klatch.values"
	checkHeader    = "Klatch-Cache-Check"
)

// Client is like one process of an application. It repeats a call at the next node until one serves it, so the time of
// a call includes any stall. It is not safe for concurrent use.
type Client struct {
	nodes    testcluster.Cluster
	node     int // the index of the one that it calls
	conn     loadgen.Conn
	position struct {
		Source string
		Epoch  uint64
	}
}

// New returns a client that begins with the node whose index is first, modulo the number of nodes.
func New(nodes testcluster.Cluster, first int) *Client {
	return &Client{nodes: nodes, node: first, conn: loadgen.Conn{Timeout: attemptTimeout}}
}

// Close disconnects.
func (c *Client) Close() { c.conn.Close() }

// reply is the response to a get or a put.
type reply struct {
	Items []item
}

type item struct {
	Status string
	Length int
}

// Set writes values, which must fit into one call.
func (c *Client) Set(v Values) error { return c.put("set", v, "stored") }

// Delete deletes values, which must exist.
func (c *Client) Delete(v Values) error { return c.put("delete", v.withoutBytes(), "deleted") }

// put sends a write, and repeats it with the same ID while it is stale. All items must end with the status want.
func (c *Client) put(op string, v Values, want string) error {
	members := fmt.Sprintf(`"op":%q,"id":%q,%s`, op, rand.Text(), v.items())
	for deadline := time.Now().Add(callTimeout); ; {
		var got reply
		if _, err := c.callAtPosition("put", members, v.bytes(), &got); err != nil {
			return err
		}
		if slices.Contains(got.Items, item{Status: "stale"}) && time.Now().Before(deadline) {
			if err := c.check(); err != nil {
				return err
			}
			continue
		}
		if !slices.Equal(got.Items, slices.Repeat([]item{{Status: want}}, v.Count)) {
			return fmt.Errorf("%s of %+v: got %.200s, want each %s", op, v, fmt.Sprint(got.Items), want)
		}
		return nil
	}
}

// Fill offers values as the results of loads.
func (c *Client) Fill(v Values) error {
	_, err := c.callAtPosition("fill", `"version":2,`+v.items(), v.bytes(), nil)
	return err
}

// Invalidate purges the keys of values, which involves every node.
func (c *Client) Invalidate(v Values) error {
	_, err := c.call("invalidate", `{"scopes":`+v.keys()+`}`, nil)
	return err
}

// Hits returns how many of the values the nodes hold. A key with another value is an error.
func (c *Client) Hits(v Values) (hits int, err error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	var got reply
	values, err := c.callAtPosition("get", `"version":2,"keys":`+v.keys(), "", &got)
	if err != nil {
		return 0, err
	}
	if len(got.Items) == 0 { // the node could not make the carried check
		return c.Hits(v)
	}
	for i, item := range got.Items {
		if item.Status != "hit" {
			continue
		}
		if value, want := values[:item.Length], v.value(i); string(value) != want {
			return 0, fmt.Errorf("key %s: got %.50q, want %.50q", v.key(i), value, want)
		}
		values = values[item.Length:]
		hits++
	}
	return hits, nil
}

func (c *Client) check() error {
	body := fmt.Sprintf(`{"application":"load","source":%q,"epoch":%d}`, c.position.Source, c.position.Epoch)
	_, err := c.call("check", body, &c.position)
	return err
}

// callAtPosition adds the cache's name and the client's position to some JSON members, and sends them with values.
func (c *Client) callAtPosition(operation, members, values string, result any) ([]byte, error) {
	if c.position.Source == "" {
		if err := c.check(); err != nil {
			return nil, err
		}
	}
	body := fmt.Sprintf(`{"application":"load","cache":"load","source":%q,"epoch":%d,"since":%[2]d,%s}`+"\n%s",
		c.position.Source, c.position.Epoch, members, values)
	return c.call(operation, body, result)
}

// call decodes the JSON of a response into result, unless that is nil, and returns the values that follow it.
func (c *Client) call(operation, body string, result any) (values []byte, err error) {
	for deadline := time.Now().Add(callTimeout); ; time.Sleep(retryPause) {
		status, text, err := c.attempt(operation, body)
		if err == nil && status < http.StatusMultipleChoices {
			text, values, _ = bytes.Cut(text, []byte("\n"))
			if result == nil {
				return values, nil
			}
			return values, json.Unmarshal(text, result)
		}
		retriable := err != nil || status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
		if !retriable || time.Now().After(deadline) {
			return nil, fmt.Errorf("%s at %s: status %d, error %v: %s", operation, c.conn.Address, status, err, text)
		}
		c.conn.Close()
		c.node++
	}
}

// attempt sends one request. It takes the client's new position from a carried check.
func (c *Client) attempt(operation, body string) (status int, text []byte, err error) {
	contentType := "application/json"
	if operation == "put" || operation == "fill" {
		contentType = valuesType
	}
	c.conn.Address = c.nodes[c.node%len(c.nodes)].API
	c.conn.Header = fmt.Sprintf("Host: %s\r\nContent-Type: %s\r\nAccept: %s\r\n",
		c.conn.Address, contentType, valuesType)
	if c.position.Source != "" {
		c.conn.Header += fmt.Sprintf("%s: %d %s\r\n", checkHeader, c.position.Epoch, c.position.Source)
	}
	err = c.conn.Send(http.MethodPost, "/v1/application-caches/"+operation, body, func(r *http.Response) (err error) {
		if fields := strings.SplitN(r.Header.Get(checkHeader), " ", 3); len(fields) >= 2 {
			c.position.Source = fields[1]
			if c.position.Epoch, err = strconv.ParseUint(fields[0], 10, 64); err != nil {
				return err
			}
		}
		status = r.StatusCode
		text, err = io.ReadAll(r.Body)
		return err
	})
	return status, text, err
}
