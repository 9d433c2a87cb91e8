package cachetest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit"
)

// maxWait bounds each wait in a test. It is generous to tolerate a loaded machine.
const maxWait = 30 * time.Second

// maxLag is how long a node that did not confirm a purge may keep serving purged responses.
const maxLag = cluster.MaxLag

// host is the Host of every request, as if the nodes were behind one load balancer.
const host = "shop.example"

// Node holds a node's name and its addresses, as host:port.
type Node struct{ Name, Proxy, Admin string }

// Cluster is three nodes in front of one origin.
type Cluster struct {
	Origin *Origin
	Nodes  func() []Node // returns the current addresses
	Kill   func(i int)   // simulates a crash
	Start  func(i int)   // restarts a node and waits until it is ready and sees its peers
}

// reply is a response as seen by a client.
type reply struct {
	status int
	header http.Header
	body   string
}

// hit reports whether r was served from the cache.
func (r reply) hit() bool { return strings.Contains(r.header.Get("Cache-Status"), "; hit") }

func (r reply) String() string {
	return fmt.Sprintf("%d %.40q (%s)", r.status, r.body, strings.Join(r.header["Cache-Status"], ", "))
}

// client sends requests to the nodes, with a connection pool large enough for all tests.
type client struct {
	t       *testing.T
	cluster *Cluster
	http    *http.Client
}

func newClient(t *testing.T, c *Cluster) *client {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &client{t: t, cluster: c, http: &http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		},
	}}
}

// send sends a request to a node. It returns an error if the body is incomplete.
func (c *client) send(ctx context.Context, node int, method, path string, fields ...string) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.cluster.Nodes()[node].Proxy+path, nil)
	if err != nil {
		return reply{}, err
	}
	request.Host = host
	set(request.Header, fields)
	response, err := c.http.Do(request)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return reply{response.StatusCode, response.Header, string(body)}, err
}

// do is like send but fails the test on error.
func (c *client) do(node int, method, path string, fields ...string) reply {
	c.t.Helper()
	r, err := c.send(c.t.Context(), node, method, path, fields...)
	if err != nil {
		c.t.Fatalf("%s %s on node %d: %v", method, path, node, err)
	}
	return r
}

func (c *client) get(node int, path string, fields ...string) reply {
	c.t.Helper()
	return c.do(node, http.MethodGet, path, fields...)
}

// everywhere calls step for each node.
func (c *client) everywhere(step func(node int)) {
	for i := range c.cluster.Nodes() {
		step(i)
	}
}

// warm caches path on every node.
func (c *client) warm(path string, fields ...string) {
	c.t.Helper()
	c.everywhere(func(node int) {
		c.get(node, path, fields...)
		if r := c.get(node, path, fields...); !r.hit() {
			c.t.Fatalf("%s is not in the cache of node %d: %v", path, node, r)
		}
	})
}

// metrics returns the metrics of a node.
func (c *client) metrics(node int) string {
	c.t.Helper()
	response, err := c.http.Get("http://" + c.cluster.Nodes()[node].Admin + "/metrics")
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

// purge sends a purge to a node's API, retrying until all nodes confirm it, since an attempt may time out on a loaded
// machine.
func (c *client) purge(node int, what map[string]any) {
	c.t.Helper()
	testkit.WaitFor(c.t, maxWait, fmt.Sprintf("all nodes confirm the purge of %v", what), func() bool {
		return len(c.purgeOnce(node, what)) == 0
	})
}

// purgeOnce sends a purge and returns the nodes that did not confirm it.
func (c *client) purgeOnce(node int, what map[string]any) (unconfirmed []string) {
	c.t.Helper()
	body, err := json.Marshal(what)
	if err != nil {
		c.t.Fatal(err)
	}
	response, err := c.http.Post("http://"+c.cluster.Nodes()[node].Admin+"/v1/purge", "application/json",
		strings.NewReader(string(body)))
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	var receipt struct{ Acknowledged, Unconfirmed []string }
	if err := json.NewDecoder(response.Body).Decode(&receipt); err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("purge of %v: %s, %v", what, response.Status, err)
	}
	return receipt.Unconfirmed
}

// crowd sends n concurrent requests to each node and returns once all are written. Call replies to wait for the
// responses.
func (c *client) crowd(n int, method, path string, fields ...string) (replies func() []reply) {
	c.t.Helper()
	var mu sync.Mutex
	var all []reply
	var sent, answered sync.WaitGroup
	c.everywhere(func(node int) {
		for range n {
			sent.Add(1)
			var once sync.Once
			ctx := httptrace.WithClientTrace(c.t.Context(), &httptrace.ClientTrace{
				WroteRequest: func(httptrace.WroteRequestInfo) { once.Do(sent.Done) },
			})
			answered.Go(func() {
				defer once.Do(sent.Done)
				r, err := c.send(ctx, node, method, path, fields...)
				if err != nil {
					c.t.Errorf("%s %s on node %d: %v", method, path, node, err)
				}
				mu.Lock()
				defer mu.Unlock()
				all = append(all, r)
			})
		}
	})
	sent.Wait()
	return func() []reply {
		answered.Wait()
		return all
	}
}

// within waits for done to be closed, failing the test after maxWait.
func (c *client) within(what string, done <-chan struct{}) {
	c.t.Helper()
	select {
	case <-done:
	case <-time.After(maxWait):
		c.t.Fatalf("timed out before %s", what)
	}
}
