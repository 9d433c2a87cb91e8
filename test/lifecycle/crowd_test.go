//go:build e2e && linux

package lifecycle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// crowd is a workload of logged-in visitors who each send one request per second to a healthy node. No request may
// fail, and each must see the effect of earlier ones, whichever node served them.
type crowd struct {
	site    *site
	size    int
	healthy []*process // changes only while the clients are paused

	mu      sync.Mutex // guards tallies
	tallies map[string]tally
}

// tally counts the results of one kind of check.
type tally struct {
	total, failed int
	first         error
}

func (c *crowd) start(all *clients) {
	c.site.logf("%d visitors; the database is %s away", c.size, c.site.storeDelay)
	c.tallies = map[string]tally{}
	var logins errgroup.Group
	logins.SetLimit(32)
	for i := range c.size {
		logins.Go(func() error {
			cookie, err := logInBrowser(all.anyNode(), fmt.Sprint("user", i))
			v := &visitor{crowd: c, cookie: cookie}
			c.repeat(time.Second, v.click)
			return err
		})
	}
	c.site.check(logins.Wait())
	c.repeat(200*time.Millisecond, c.logInAndOut)
	c.repeat(200*time.Millisecond, c.writeAndReadKey)
}

// repeat runs a step, whose requests must succeed, whenever the crowd has nodes to use.
func (c *crowd) repeat(interval time.Duration, step func() error) {
	c.site.clients.repeat(interval, func() {
		if len(c.healthy) > 0 {
			c.note("requests", step())
		}
	})
}

// direct waits for the requests in flight, and sends later ones to the given machines.
func (c *crowd) direct(machines []*machine) {
	c.site.clients.paused(func() {
		c.healthy = nil
		for _, m := range machines {
			c.healthy = append(c.healthy, m.process)
		}
	})
}

// note counts the result of a check.
func (c *crowd) note(check string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.tallies[check]
	t.total++
	if err != nil {
		t.failed++
		t.first = cmp.Or(t.first, fmt.Errorf("at %s: %w", time.Now().UTC().Format("15:04:05.000"), err))
	}
	c.tallies[check] = t
}

// report logs and resets the tallies. Failures become violations only at the end, so that a seed runs all its cases.
func (c *crowd) report(fault string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.site
	s.logf("%s: %d requests", fault, c.tallies["requests"].total)
	for check, t := range c.tallies {
		if t.failed > 0 {
			text := fmt.Sprintf("%s: %s: %d of %d failed, the first %v", fault, check, t.failed, t.total, t.first)
			s.logf("%s", text)
			s.clients.finalChecks = append(s.clients.finalChecks, func() { s.violation("%s", text) })
		}
	}
	for _, check := range []string{"read-your-writes", "Redis read after write", "logout"} {
		s.check(atLeast("checks of "+check, int64(c.tallies[check].total), 1))
	}
	clear(c.tallies)
}

// visitor is a browser with a counter in its session.
type visitor struct {
	crowd  *crowd
	cookie string
	count  int64 // the last value seen
}

// click reads the counter. One click in ten increments it.
func (v *visitor) click() error {
	method, want := http.MethodGet, v.count
	if rand.N(10) == 0 {
		method, want = http.MethodPut, v.count+1
	}
	p := anyOf(v.crowd.healthy)
	got, err := p.call(requestTimeout, method, appPort+"/app?name=n&add=1", "", "Cookie", v.cookie)
	if err != nil {
		return err
	}
	var page struct {
		Value int64 `json:",string"`
	}
	if err := json.Unmarshal(got.body, &page); err != nil {
		return err
	}
	v.cookie = cmp.Or(got.cookie(), v.cookie)
	v.count = page.Value
	v.crowd.note("read-your-writes", atLeast("counter on "+p.name, page.Value, want))
	return nil
}

// logInAndOut checks that a logout takes effect at once on all healthy nodes, which have the session cached.
func (c *crowd) logInAndOut() error {
	id, err := logIn(anyOf(c.healthy))
	if err != nil {
		return err
	}
	for _, p := range c.healthy {
		if err := readSession(p, id); err != nil {
			return err
		}
	}
	if err := logOut(anyOf(c.healthy), id); err != nil {
		return err
	}
	for _, p := range c.healthy {
		c.note("logout", checkLoggedOut(p, id))
	}
	return nil
}

func checkLoggedOut(p *process, id string) error {
	if readSession(p, id) == nil {
		return fmt.Errorf("%s serves a session after its logout", p.name)
	}
	return nil
}

// writeAndReadKey checks that all healthy nodes return a Redis key's new value.
func (c *crowd) writeAndReadKey() error {
	want, err := anyOf(c.healthy).redis(requestTimeout, "INCR", "crowd")
	if err != nil {
		return err
	}
	for _, p := range c.healthy {
		got, err := p.redis(requestTimeout, "GET", "crowd")
		if err != nil {
			return err
		}
		c.note("Redis read after write", atLeast("value on "+p.name, int64(got), int64(want)))
	}
	return nil
}

// logInBrowser creates a session through the Go middleware, logs it in, and returns its cookie.
func logInBrowser(p *process, user string) (string, error) {
	created, err := p.call(requestTimeout, http.MethodPost, appPort+"/app", "", "Connection", "close")
	if err != nil {
		return "", err
	}
	rotated, err := p.call(requestTimeout, http.MethodPost, apiPort+"/v1/session/rotate", `{"user":"`+user+`"}`,
		"Klatch-Session", strings.TrimPrefix(created.cookie(), "klatch="))
	return rotated.cookie(), err
}
