//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/sys/clock"
	"klatch/internal/testkit/netns"
)

const (
	// soakTimeout is how long a client waits for a node.
	soakTimeout = 3 * time.Second
	// avoidFor is how long a client avoids a node that has failed it, as a load balancer would.
	avoidFor = 5 * time.Second

	soakRedisPort, soakProxyPort = ":6380", ":8080"
)

// soakLoad is the clients of TestSoak and the origin behind its proxies.
type soakLoad struct {
	t       *testing.T
	origin  string       // path of the origin's socket
	text    string       // source of payloads
	edition atomic.Int64 // content of the origin's page /front
	phase   atomic.Int64 // counts faults and recoveries, so it is even while the cluster is healthy
	clients []*soakClient
}

func newSoakLoad(t *testing.T) *soakLoad {
	l := &soakLoad{t: t, origin: filepath.Join(t.TempDir(), "origin"), text: randomText(1 << 20)}
	listener, err := net.Listen("unix", l.origin) // reachable from all network namespaces
	if err != nil {
		t.Fatal(err)
	}
	origin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/front" {
			w.Header().Set("Cache-Control", "max-age=3600")
			fmt.Fprint(w, l.edition.Load())
			return
		}
		w.Header().Set("Cache-Control", "max-age=30, stale-while-revalidate=30")
		w.Header().Set("Surrogate-Key", anyName("tag", 50))
		fmt.Fprint(w, l.payload(16<<10))
	})}
	go func() { _ = origin.Serve(listener) }() // fails when closed
	t.Cleanup(func() { origin.Close() })
	return l
}

// flags returns the nodes' settings. Abandoned sessions expire and the HTTP cache fills up well within soakWarmUp.
func (l *soakLoad) flags() []string {
	return []string{
		"--memory=512MiB", "--cache.max-bytes=4MiB", "--session.idle=2m",
		"--session.conflict=strict", // or a write that has timed out could later overwrite its successors
		"--redis=0.0.0.0" + soakRedisPort, "--proxy=0.0.0.0" + soakProxyPort, "--origin=unix:" + l.origin,
	}
}

// payload returns text of a random length up to most.
func (l *soakLoad) payload(most int) string {
	return l.text[rand.N(len(l.text)-most):][:1+rand.N(most)]
}

// anyName returns one of n names.
func anyName(prefix string, n int) string { return fmt.Sprint(prefix, rand.N(n)) }

// soakWorkload is a kind of client. It has either step or increment.
type soakWorkload struct {
	name string
	rate float64 // steps per second
	step func(*soakClient) error
	// increment adds 1 to a counter that only this client writes, and returns the new value.
	increment func(*soakClient) (int, error)
}

// soakClient runs a workload, each step on a random node.
type soakClient struct {
	soakWorkload
	load  *soakLoad
	nodes []*netNode
	ctx   context.Context
	node  *netNode // of the current step

	failedAt    map[*netNode]time.Time
	conns       map[*netNode]redis.Conn
	session     reply  // the response that created the client's session
	lastEventID string // where its event stream resumes

	steps, failed int
	unprovoked    int // failed steps during which there was no fault
	acknowledged  int // the counter's last value
}

// start runs the clients until ctx is done.
func (l *soakLoad) start(ctx context.Context, running *sync.WaitGroup, nodes []*netNode) {
	_, locked := nodes[0].create(`{}`) // shared, so that clients contend for its lease
	for _, w := range soakWorkloads(locked.session.ID) {
		c := &soakClient{
			soakWorkload: w, load: l, nodes: nodes, ctx: ctx,
			failedAt: map[*netNode]time.Time{}, conns: map[*netNode]redis.Conn{},
		}
		_, c.session = nodes[0].create(`{}`)
		l.clients = append(l.clients, c)
		running.Go(func() {
			interval := time.Duration(float64(time.Second) / c.rate)
			for next := time.Now(); clock.Sleep(ctx, time.Until(next)) == nil; {
				next = time.Now().Add(interval/2 + rand.N(interval))
				c.runStep()
			}
		})
	}
}

// anyNode returns a random node, if possible one that has not failed recently.
func (c *soakClient) anyNode() *netNode {
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *netNode) bool {
		return time.Since(c.failedAt[n]) < avoidFor
	})
	if len(nodes) == 0 {
		nodes = c.nodes
	}
	return nodes[rand.N(len(nodes))]
}

func (c *soakClient) runStep() {
	c.node = c.anyNode()
	phase := c.load.phase.Load()
	err := c.try()
	if err == nil || c.ctx.Err() != nil {
		return
	}
	c.failed++
	c.failedAt[c.node] = time.Now()
	if phase%2 == 0 && c.load.phase.Load() == phase {
		if c.unprovoked++; c.unprovoked <= 5 {
			c.load.t.Logf("%s failed on %s without a fault: %v", c.name, c.node.name, err)
		}
	}
}

// try runs one step. A counter must exceed its last acknowledged value, or a write was lost, and cannot exceed the
// number of attempts, or one was applied twice.
func (c *soakClient) try() error {
	c.steps++
	if c.increment == nil {
		return c.step(c)
	}
	value, err := c.increment(c)
	if err != nil {
		return err
	}
	if value <= c.acknowledged || value > c.steps {
		c.load.t.Errorf("%s on %s = %d, want from %d to %d", c.name, c.node.name, value, c.acknowledged+1, c.steps)
	}
	c.acknowledged = value
	return nil
}

// check verifies each counter on every node, and that all workloads have worked. The clients must have stopped.
func (l *soakLoad) check() {
	for _, c := range l.clients {
		l.t.Logf("%s: %d steps, %d failed, %d of them without a fault", c.name, c.steps, c.failed, c.unprovoked)
		if 2*c.unprovoked >= c.steps-c.failed {
			l.t.Errorf("%s fails too often on a healthy cluster", c.name)
		}
		c.ctx = l.t.Context()
		for _, c.node = range c.nodes {
			if c.increment != nil {
				err := c.try()
				for end := time.Now().Add(agreeWithin); err != nil && time.Now().Before(end); err = c.try() {
					time.Sleep(100 * time.Millisecond)
				}
				if err != nil {
					l.t.Errorf("%s on %s after the last fault: %v", c.name, c.node.name, err)
				}
			}
			c.disconnect()
		}
	}
}

// send sends an HTTP request. It returns an error for any status from 300 up.
func (c *soakClient) send(method, url, body string, headers ...string) (reply, error) {
	ctx, cancel := context.WithTimeout(c.ctx, soakTimeout)
	defer cancel()
	got, err := request(ctx, method, "http://"+url, body, headers...)
	if err == nil && got.status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: status %d: %s", method, url, got.status, got.body)
	}
	return got, err
}

// address returns the address of a port on the current node.
func (c *soakClient) address(port string) string {
	host, _, _ := strings.Cut(c.node.api, ":")
	return host + port
}

func (c *soakClient) dialRedis() (redis.Conn, error) {
	ctx, cancel := context.WithTimeout(c.ctx, soakTimeout)
	defer cancel()
	return redis.DialContext(ctx, "tcp", c.address(soakRedisPort), redis.DialContextFunc(netns.Dial),
		redis.DialReadTimeout(soakTimeout), redis.DialWriteTimeout(soakTimeout))
}

// redis sends a Redis command. It reconnects after an error, and at random.
func (c *soakClient) redis(command string, args ...any) (any, error) {
	if c.conns[c.node] == nil {
		conn, err := c.dialRedis()
		if err != nil {
			return nil, err
		}
		c.conns[c.node] = conn
	}
	result, err := c.conns[c.node].Do(command, args...)
	if err != nil || rand.N(20) == 0 {
		c.disconnect()
	}
	return result, err
}

func (c *soakClient) disconnect() {
	if conn := c.conns[c.node]; conn != nil {
		conn.Close()
		delete(c.conns, c.node)
	}
}
