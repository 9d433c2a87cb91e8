//go:build e2e && linux

package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

const (
	clients      = 64  // of a load that runs as fast as it can
	pacedClients = 250 // of a load with a fixed rate
)

// maxIdle is how long klatch's clients keep an unused connection. A node closes it after two minutes.
const maxIdle = 30 * time.Second

// connection is a client's connection to one node.
type connection struct {
	loadgen.Conn
	used time.Time
}

// crowd is a set of logged-in users, whose requests reach a cluster through its HTTP API. Clients, nodes and users are
// identified by their indexes. Different clients may send concurrently.
type crowd struct {
	cluster   testcluster.Cluster
	conns     [pacedClients][]*connection // by client and node
	cookies   []string                    // by user
	anonymous []string                    // the cookies of visitors who have yet to log in
}

func newCrowd(b *testing.B, users int, cluster testcluster.Cluster) *crowd {
	c := &crowd{cluster: cluster, cookies: make([]string, users)}
	for client := range c.conns {
		for _, n := range cluster {
			conn := &connection{Conn: loadgen.Conn{Address: n.API, Timeout: testcluster.Timeout}}
			b.Cleanup(conn.Close)
			c.conns[client] = append(c.conns[client], conn)
		}
	}
	generate(b, loadgen.Workload{Clients: clients / 2, Total: users}, func(client, user int) error {
		return c.create(client, c.home(user), fmt.Sprint("user", user), &c.cookies[user])
	})
	return c
}

// home returns the node on which a user has logged in.
func (c *crowd) home(user int) int { return user % len(c.cluster) }

// pick returns a random user for one of count clients. No two clients share a user.
func (c *crowd) pick(client, count int) int { return client + count*rand.N(len(c.cookies)/count) }

// send sends a request with a cookie, and updates the cookie as a browser would.
func (c *crowd) send(client, node int, cookie *string, method, target, body string, headers ...string) error {
	conn := c.conns[client][node]
	if time.Since(conn.used) > maxIdle {
		conn.Close()
	}
	conn.used = time.Now()
	conn.Header = "Host: localhost\r\nKlatch-Session: " + *cookie + "\r\n"
	for _, header := range headers {
		conn.Header += header + "\r\n"
	}
	return conn.Send(method, target, body, func(response *http.Response) error {
		if response.StatusCode/100 != 2 {
			text, _ := io.ReadAll(response.Body) // the status is error enough
			return fmt.Errorf("%s %s: %s: %s", method, target, response.Status, text)
		}
		if set, err := http.ParseSetCookie(response.Header.Get("Klatch-Set-Cookie")); err == nil {
			*cookie = set.Value
		}
		_, err := io.Copy(io.Discard, response.Body)
		return err
	})
}

// create creates a session with 200 bytes of data.
func (c *crowd) create(client, node int, name string, cookie *string) error {
	body := fmt.Sprintf(`{"user": %q, "attributes": {"cart": %q}}`, name, strings.Repeat("0", 200))
	return c.send(client, node, cookie, http.MethodPost, "/v1/sessions", body)
}

func (c *crowd) write(client, node, user int) error {
	return c.send(client, node, &c.cookies[user], http.MethodPatch, "/v1/session", fmt.Sprintf(`{"n": %d}`, rand.Int()))
}

func (c *crowd) readUncached(client, node, user int) error {
	return c.send(client, node, &c.cookies[user], http.MethodGet, "/v1/session?consistency=latest", "")
}

// visit sends an ordinary request. One in five is a write.
func (c *crowd) visit(client, node, user int) error {
	if rand.N(5) == 0 {
		return c.write(client, node, user)
	}
	return c.send(client, node, &c.cookies[user], http.MethodGet, "/v1/session", "")
}

// logins logs anonymous visitors in on the first node for one turn, as users whom it has not cached.
func (c *crowd) logins(b *testing.B) sample {
	const visitors = 2000
	added := make([]string, visitors-len(c.anonymous))
	generate(b, loadgen.Workload{Clients: clients, Total: len(added)}, func(client, n int) error {
		return c.create(client, 0, "", &added[n])
	})
	c.anonymous = append(c.anonymous, added...)
	turn := loadgen.Workload{Clients: clients, Total: visitors, Duration: turnTime}
	got := generate(b, turn, func(client, n int) error {
		cookie := c.anonymous[n]
		c.anonymous[n] = ""
		body := fmt.Sprintf(`{"user": "%d"}`, rand.Int())
		return c.send(client, 0, &cookie, http.MethodPost, "/v1/session/rotate", body)
	})
	c.anonymous = slices.DeleteFunc(c.anonymous, func(cookie string) bool { return cookie == "" })
	return got
}

// browse sends visits of random users to the first nodes at a fixed rate, so think times are roughly exponential.
// Latencies count from when a request was due, which avoids coordinated omission.
func (c *crowd) browse(b *testing.B, nodes int, think, duration time.Duration) loadgen.Stats {
	interval := think / time.Duration(len(c.cookies))
	load := loadgen.Workload{Clients: pacedClients, Stagger: interval, Period: pacedClients * interval}
	load.Duration = duration
	var recorder loadgen.Recorder
	start := time.Now()
	load.Do = func(client, n int) {
		node := rand.N(nodes)
		err := c.visit(client, node, c.pick(client, pacedClients))
		recorder.Add(time.Since(start)-time.Duration(n*pacedClients+client)*interval, err)
	}
	load.Run(b.Context())
	return recorder.Stats()
}
