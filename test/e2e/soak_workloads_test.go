//go:build e2e && linux

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// soakWorkloads returns the clients of TestSoak. locked is the ID of a session for the leases.
//
// Sessions and URLs never repeat. All other names come from small sets, because the store keeps a deleted key for up to
// half an hour and an idempotency record for a day: with new names, it would outgrow the warm-up.
func soakWorkloads(locked string) []soakWorkload {
	return []soakWorkload{
		{name: "session counter", rate: 3, increment: (*soakClient).countInSession},
		{name: "lease counter a", rate: 1, increment: countUnderLease(locked, "a")},
		{name: "lease counter b", rate: 1, increment: countUnderLease(locked, "b")},
		{name: "document counter", rate: 2, increment: (*soakClient).countInDocument},
		{name: "Redis string counter", rate: 2, increment: countInRedis("INCR", "counter")},
		{name: "Redis hash counter", rate: 2, increment: countInRedis("HINCRBY", "counters", "n", 1)},
		{name: "purge counter", rate: 1, increment: (*soakClient).countInPage},
		{name: "visitors", rate: 1.5, step: (*soakClient).visit},
		{name: "documents", rate: 10, step: (*soakClient).useDocuments},
		{name: "Redis keys", rate: 11, step: (*soakClient).useRedis},
		{name: "pages", rate: 15, step: (*soakClient).browse},
		{name: "Redis subscriber", rate: 1, step: (*soakClient).subscribe},
		{name: "event subscriber", rate: 1, step: (*soakClient).streamEvents},
	}
}

// countInSession does a read-modify-write through the session middleware.
func (c *soakClient) countInSession() (int, error) {
	got, err := c.send(http.MethodPut, c.node.app+"/app?name=n&add=1", "", "Cookie: klatch="+c.session.cookie)
	if err != nil {
		return 0, err
	}
	c.session.cookie = cmp.Or(got.cookie, c.session.cookie)
	var saved struct {
		Value int `json:",string"`
	}
	err = json.Unmarshal(got.body, &saved)
	return saved.Value, err
}

// countUnderLease does a read-modify-write of a session attribute under the session's lease.
func countUnderLease(id, attribute string) func(*soakClient) (int, error) {
	return func(c *soakClient) (int, error) {
		path := "/v1/sessions/" + id
		got, err := c.send(http.MethodPost, c.node.api+path+"/lease", `{"ttl":"1s","wait":"2s"}`)
		if err != nil {
			return 0, err
		}
		var lease struct {
			Token   string
			Session struct{ Attributes map[string]int }
		}
		if err := json.Unmarshal(got.body, &lease); err != nil {
			return 0, err
		}
		value := lease.Session.Attributes[attribute] + 1
		c.node = c.anyNode()
		_, err = c.send(http.MethodPatch, c.node.api+path+"?release", fmt.Sprintf(`{%q:%d}`, attribute, value),
			"Klatch-Lease: "+lease.Token)
		return value, err
	}
}

// countInDocument does a compare-and-swap.
func (c *soakClient) countInDocument() (int, error) {
	url, value, condition := c.node.api+"/v1/documents/counter", 0, "If-None-Match: *"
	got, err := c.send(http.MethodGet, url+"?consistency=latest", "")
	if err == nil {
		condition = "If-Match: " + got.etag
		value, err = strconv.Atoi(string(got.body))
	}
	if err == nil || got.status == http.StatusNotFound {
		_, err = c.send(http.MethodPut, url, strconv.Itoa(value+1), condition)
	}
	return value + 1, err
}

func countInRedis(command string, args ...any) func(*soakClient) (int, error) {
	return func(c *soakClient) (int, error) { return redis.Int(c.redis(command, args...)) }
}

// countInPage changes a cached page at the origin, purges it, and reads it back from the same node.
func (c *soakClient) countInPage() (int, error) {
	c.load.edition.Add(1)
	if _, err := c.send(http.MethodPost, c.node.api+"/v1/purge", `{"urls":["/front"]}`); err != nil {
		return 0, err
	}
	got, err := c.send(http.MethodGet, c.address(soakProxyPort)+"/front", "")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(got.body))
}

// visit creates a session, logs in, and reads the session on random nodes, closing each connection. Half of the
// visitors log out; the other sessions expire.
func (c *soakClient) visit() error {
	const closing = "Connection: close"
	got, err := c.send(http.MethodPost, c.node.app+"/app", "", closing)
	if err == nil {
		got, err = c.send(http.MethodPost, c.node.api+"/v1/session/rotate",
			fmt.Sprintf(`{"principal":%q}`, anyName("user", 100)), "Klatch-Session: "+got.cookie)
	}
	for i := 0; i < 3 && err == nil; i++ {
		c.node = c.anyNode()
		_, err = c.send(http.MethodGet, c.node.app+"/app", "", "Cookie: klatch="+got.cookie, closing)
	}
	if err == nil && rand.N(2) == 0 {
		_, err = c.send(http.MethodDelete, c.node.app+"/app", "", "Cookie: klatch="+got.cookie, closing)
	}
	return err
}

// useDocuments writes most of the bytes: enough for a compaction and a new WAL segment every two or three minutes.
func (c *soakClient) useDocuments() (err error) {
	url := c.node.api + "/v1/documents/"
	var got reply
	switch dice := rand.N(10); {
	case dice < 6:
		_, err = c.send(http.MethodPut, url+anyName("d", 100)+"?ttl=20s", c.load.payload(128<<10))
	case dice < 7:
		_, err = c.send(http.MethodPut, url+"once", "text", "Idempotency-Key: "+anyName("key", 200))
	case dice < 8:
		got, err = c.send(http.MethodDelete, url+anyName("d", 100), "")
	default:
		got, err = c.send(http.MethodGet, url+anyName("d", 100), "")
	}
	if got.status == http.StatusNotFound {
		return nil
	}
	return err
}

// useRedis sends a random command. The hashes grow until they are split into pages, and are then deleted.
func (c *soakClient) useRedis() error {
	key, hash, value := anyName("cache:", 500), anyName("hash:", 2), c.load.payload(2<<10)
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
	_, err := c.redis(command[0].(string), command[1:]...)
	return err
}

// browse requests popular pages and pages that no other request asks for, and sometimes purges a tag.
func (c *soakClient) browse() (err error) {
	switch dice := rand.N(100); {
	case dice == 0:
		_, err = c.send(http.MethodPost, c.node.api+"/v1/purge", fmt.Sprintf(`{"tags":[%q]}`, anyName("tag", 50)))
	case dice < 25:
		_, err = c.send(http.MethodGet, c.address(soakProxyPort)+anyName("/rare/", 1<<30), "", "Connection: close")
	default:
		_, err = c.send(http.MethodGet, c.address(soakProxyPort)+anyName("/popular/", 50), "")
	}
	return err
}

// listen returns the context of a subscription, which lasts up to a minute.
func (c *soakClient) listen() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, 10*time.Second+rand.N(50*time.Second))
}

// subscribe receives Redis messages for a while, and disconnects without unsubscribing.
func (c *soakClient) subscribe() error {
	conn, err := c.dialRedis()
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
	return subscriptionError(ctx, messages, err)
}

// streamEvents receives the tenant's events for a while, starting where the last stream ended.
func (c *soakClient) streamEvents() error {
	ctx, cancel := c.listen()
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.node.api+"/v1/events?topic=tenant", nil)
	if err != nil {
		return err
	}
	if c.lastEventID != "" {
		r.Header.Set("Last-Event-ID", c.lastEventID)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	lines, events := bufio.NewScanner(response.Body), 0
	for lines.Scan() && ctx.Err() == nil {
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			c.lastEventID = id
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
