//go:build e2e && linux

package lifecycle

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
)

// mixedLoad is a workload that makes the nodes allocate and release every kind of resource.
//
// Sessions and URLs never repeat. All other names come from small sets, because the store keeps a deleted key for up to
// half an hour and an idempotency record for a day: with new names, it would outgrow soakWarmUp.
func mixedLoad(c *clients) {
	c.load("visitors", 700*time.Millisecond, c.visit)
	c.load("documents", 100*time.Millisecond, useDocuments)
	c.load("Redis keys", 100*time.Millisecond, useRedis)
	c.load("Redis subscriber", time.Second, c.subscribe)
	var lastEventID string
	c.load("event subscriber", time.Second, func(p *process) error { return c.streamEvents(p, &lastEventID) })
}

// load repeats a step on random ready nodes. Faults may fail some of the steps, but two thirds must succeed.
func (c *clients) load(name string, interval time.Duration, step func(*process) error) {
	var steps, failed int
	var lastErr error
	c.repeat(interval, func() {
		p := c.readyNode()
		if p == nil {
			return
		}
		steps++
		if err := step(p); err != nil {
			failed++
			lastErr = err
		}
	})
	c.finalChecks = append(c.finalChecks, func() {
		c.site.logf("%s: %d steps, %d failed", name, steps, failed)
		if 3*failed >= steps {
			c.site.violation("%s: %d of %d steps failed, the last with: %v", name, failed, steps, lastErr)
		}
	})
}

// payload returns random text of a random length up to maxBytes.
func payload(maxBytes int) string {
	text := make([]byte, 1+rand.N(maxBytes))
	for i := range text {
		text[i] = 'A' + rand.N[byte](26)
	}
	return string(text)
}

// anyName returns one of n names.
func anyName(prefix string, n int) string { return fmt.Sprint(prefix, rand.N(n)) }

// send is like call, for requests whose response does not matter.
func (p *process) send(method, portAndPath, body string, headers ...string) error {
	_, err := p.call(requestTimeout, method, portAndPath, body, headers...)
	return err
}

// origin is the web server behind the nodes' proxies.
type origin struct {
	socket  string       // a path, which all network namespaces can reach
	edition atomic.Int64 // content of the page /front
}

func startOrigin(t *testing.T) *origin {
	o := &origin{socket: filepath.Join(t.TempDir(), "origin")}
	listener, err := net.Listen("unix", o.socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: o}}
	server.Start()
	t.Cleanup(server.Close)
	return o
}

func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/front" {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, o.edition.Load())
		return
	}
	w.Header().Set("Cache-Control", "max-age=30, stale-while-revalidate=30")
	w.Header().Set("Surrogate-Key", anyName("tag", 50))
	fmt.Fprint(w, payload(16<<10))
}

// pages is a workload that requests and purges the origin's pages. A node must not serve a page that it has purged.
func (o *origin) pages(c *clients) {
	c.load("popular pages", 100*time.Millisecond, func(p *process) error {
		return p.send(http.MethodGet, proxyPort+anyName("/popular/", 50), "")
	})
	c.load("rare pages", 300*time.Millisecond, func(p *process) error {
		return p.send(http.MethodGet, proxyPort+anyName("/rare/", 1<<30), "", "Connection", "close")
	})
	c.load("tag purges", 7*time.Second, func(p *process) error {
		return p.send(http.MethodPost, apiPort+"/v1/purge", fmt.Sprintf(`{"tags":[%q]}`, anyName("tag", 50)))
	})
	c.load("URL purges", time.Second, func(p *process) error {
		want := fmt.Sprint(o.edition.Add(1))
		if err := p.send(http.MethodPost, apiPort+"/v1/purge", `{"urls":["/front"]}`); err != nil {
			return err
		}
		got, err := p.call(requestTimeout, http.MethodGet, proxyPort+"/front", "")
		if err == nil && string(got.body) != want {
			c.site.violation("purged page on %s = %s, want %s", p.name, got.body, want)
		}
		return err
	})
}

// purges is a workload that purges a page that every node has cached. None may serve it beyond the staleness bound.
func (o *origin) purges(c *clients) {
	c.load("purges", 200*time.Millisecond, func(purger *process) error {
		want := fmt.Sprint(o.edition.Add(1))
		if err := purger.send(http.MethodPost, apiPort+"/v1/purge", `{"urls":["/front"]}`); err != nil {
			return err
		}
		time.Sleep(stalenessBound)
		c.everyNode(func(p *process) { // also fills the caches for the next step
			got, err := p.call(requestTimeout, http.MethodGet, proxyPort+"/front", "")
			if err == nil && string(got.body) != want {
				c.site.violation("page on %s after a purge on %s = %s, want %s", p.name, purger.name, got.body, want)
			}
		})
		return nil
	})
}

// visit creates a session, logs in, and reads the session on random nodes, closing each connection. Half of the
// visitors log out; the other sessions expire.
func (c *clients) visit(p *process) error {
	cookie, err := logInBrowser(p, anyName("user", 100))
	if err != nil {
		return err
	}
	methods := []string{http.MethodGet, http.MethodGet, http.MethodGet}
	if rand.N(2) == 0 {
		methods = append(methods, http.MethodDelete)
	}
	for _, method := range methods {
		p = cmp.Or(c.readyNode(), p)
		if err := p.send(method, appPort+"/app", "", "Cookie", cookie, "Connection", "close"); err != nil {
			return err
		}
	}
	return nil
}

// useDocuments writes most of the bytes: enough for a compaction and a new WAL segment every two or three minutes.
func useDocuments(p *process) (err error) {
	path := apiPort + anyName("/v1/documents/d", 100)
	switch dice := rand.N(10); {
	case dice < 6:
		return p.send(http.MethodPut, path+"?ttl=20s", payload(128<<10))
	case dice < 7:
		return p.send(http.MethodPut, apiPort+"/v1/documents/once", "text", "Idempotency-Key", anyName("key", 200))
	case dice < 8:
		err = p.send(http.MethodDelete, path, "")
	default:
		err = p.send(http.MethodGet, path, "")
	}
	if errors.Is(err, errNotFound) {
		return nil
	}
	return err
}

// useRedis sends a random command. The hashes grow until they are split into pages, and are then deleted.
func useRedis(p *process) error {
	key, hash, value := anyName("cache:", 500), anyName("hash:", 2), payload(2<<10)
	commands := [][]any{
		{"SET", key, value, "EX", 1 + rand.N(60)}, {"GET", key}, {"MGET", key, anyName("cache:", 500)}, {"DEL", key},
		{"SET", anyName("lock:", 50), "owner", "NX", "PX", 500},
		{"HSET", hash, anyName("field", 200), value}, {"HGET", hash, anyName("field", 200)},
		{"ZADD", "scores", rand.N(1000), anyName("player", 200)}, {"ZRANGE", "scores", 0, 9},
		{"EVAL", "redis.call('LPUSH', KEYS[1], ARGV[1]) redis.call('LTRIM', KEYS[1], 0, 19)", 1, "log", value},
		{"PUBLISH", "chat", value},
	}
	command := commands[rand.N(len(commands))]
	if rand.N(2000) == 0 {
		command = []any{"DEL", hash}
	}
	_, err := p.redisReply(requestTimeout, command[0].(string), command[1:]...)
	return err
}

// listen returns the context of a subscription, which lasts up to a minute.
func (c *clients) listen() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, 10*time.Second+rand.N(50*time.Second))
}

// subscribe receives Redis messages for a while, and disconnects without unsubscribing.
func (c *clients) subscribe(p *process) error {
	conn, err := p.dialRedis(c.ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := c.listen()
	defer cancel()
	subscriber, messages := redis.PubSubConn{Conn: conn}, 0
	context.AfterFunc(ctx, func() { conn.Close() })
	for err = subscriber.Subscribe("chat", anyName("private", 1<<30)); err == nil; {
		switch received := subscriber.ReceiveWithTimeout(0).(type) {
		case error:
			err = received
		case redis.Message:
			messages++
		}
	}
	if errors.Is(err, io.EOF) && messages > 0 { // a fault on any node closes the subscribers
		return nil
	}
	return subscriptionError(ctx, messages, err)
}

// streamEvents receives the tenant's events for a while, starting where the last stream ended.
func (c *clients) streamEvents(p *process, lastEventID *string) error {
	ctx, cancel := c.listen()
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.ip+apiPort+"/v1/events?topic=tenant", nil)
	if err != nil {
		return err
	}
	r.Header.Set("Klatch-Client", "test")
	if *lastEventID != "" {
		r.Header.Set("Last-Event-ID", *lastEventID)
	}
	response, err := httpClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	lines, events := bufio.NewScanner(response.Body), 0
	for lines.Scan() && ctx.Err() == nil {
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			*lastEventID = id
			events++
		}
	}
	return subscriptionError(ctx, events, lines.Err())
}

// subscriptionError returns nil if a subscription has received messages and lasted until ctx was done.
func subscriptionError(ctx context.Context, messages int, cause error) error {
	if ctx.Err() != nil && messages > 0 {
		return nil
	}
	return fmt.Errorf("the subscription ended after %d messages: %v", messages, cause)
}
