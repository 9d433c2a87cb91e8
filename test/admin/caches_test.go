package admin

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch"
	"klatch/internal/testkit"
)

// shop is three Go programs without listeners, which cache a database. They share the operator's cluster.
type shop struct {
	*operator
	database atomic.Int64
	prices   []*klatch.Cache[string, int64] // each key is also its value's tag
}

func newShop(t *testing.T) *shop {
	s := &shop{operator: newOperator(t)}
	load := func(context.Context, string) (int64, error) { return s.database.Load(), nil }
	for i := range 3 {
		node, err := klatch.Open(klatch.Config{
			Application: "default",
			Name:        fmt.Sprint("program", i), Store: s.store, Gossip: "127.0.0.1:0",
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { node.Close() })
		s.prices = append(s.prices, klatch.NewCache(node, "prices", load, klatch.CacheOptions[string, int64]{
			Tags: func(key string, _ int64) []string { return []string{key} },
		}))
	}
	s.wantRow("prices Go cache 3 0 0 B – – Clear")
	return s
}

func (s *shop) wantPrice(key string, want int64) {
	s.t.Helper()
	for i, prices := range s.prices {
		if got, err := prices.Get(s.t.Context(), key); got != want || err != nil {
			s.t.Errorf("Get(%q) in program %d = %d, %v, want %d", key, i, got, err, want)
		}
	}
}

var markup = regexp.MustCompile(`(<[^>]*>|\s)+`)

// wantRow waits until the text of the Cache page matches pattern.
func (s *shop) wantRow(pattern string) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() error {
		text := markup.ReplaceAllString(s.page("GET /cache"), " ")
		if !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("the Cache page = %q, want a match of %q", text, pattern)
		}
		return nil
	})
}

// redis sends a command to the first node, and returns the reply. Nil becomes "".
func (s *shop) redis(command string, args ...any) string {
	s.t.Helper()
	conn, err := redis.Dial("tcp", s.servers[0].Address("redis"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	reply, err := conn.Do(command, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	text, _ := redis.String(reply, nil)
	return text
}

func TestOperatorSeesAndPurgesCaches(t *testing.T) {
	testkit.Integration(t)
	s := newShop(t)
	s.showsFigures()
	s.purgesGoCache()
	s.clearsResponses()
	if got := s.redis("GET", "acme"); got != "kept" {
		t.Errorf("after all purges, the Redis key = %q, want kept", got)
	}
	s.confinesTenants()
}

func (s *shop) showsFigures() {
	s.redis("SET", "acme", "kept")
	for _, key := range []string{"acme", "acme", "acme", "other"} {
		s.redis("GET", key)
		s.wantPrice(key, 0)
		s.visit("http://shop.test/tea")
	}
	var hits uint64
	for _, prices := range s.prices {
		hits += prices.Stats().Hits
	}
	s.wantRow(fmt.Sprintf(`prices Go cache 3 6 [\d.]+ KiB 12 %.0f %% Clear`, float64(hits)*100/12))
	s.wantRow(`HTTP responses 2 [12] [1-9][\d.]* \w+ \d+ [1-9]\d % Clear`)
	s.wantRow(`Redis keys measured \d+ seconds? ago 2 1 1\d\d B 4 75 % Reads count`) // one key, seen by both nodes
}

func (s *shop) purgesGoCache() {
	var other int64
	for _, c := range []struct {
		request, accept string
		all             bool
	}{
		{`POST /v1/caches/purge {"name":"prices","tags":["acme"]}`, "application/json", false},
		{`POST /v1/caches/purge {"name":"prices","all":true}`, "application/json", true},
		{`POST /cache/go?name=prices&tag=acme`, "text/html", false},
		{`POST /cache/go?name=prices`, "text/html", true},
	} {
		price := s.database.Add(1)
		s.wantPrice("acme", price-1)
		s.send(c.request, 200, c.accept)
		if c.all {
			other = price
		}
		s.wantPrice("acme", price)
		s.wantPrice("other", other)
	}
	s.expectAudit("API: POST /v1/caches/purge", "cache=prices")
	s.expectAudit("console action", "tag acme")
	s.api(`POST /v1/caches/purge {"name":"typo","all":true}`, 404, nil)
	s.api(`POST /v1/caches/purge {"name":"prices"}`, 400, nil)
	s.send("POST /cache/go?name=typo", 400, "text/html")
	s.send("POST /cache/go?name=prices&tag=", 400, "text/html")
}

func (s *shop) clearsResponses() {
	const action = "/cache/purge?by=all&tenant=default"
	s.page("GET /cache", action)
	s.page("POST "+action, "Confirmed by n1, n2")
	before := s.fetches.Load()
	s.visit("http://shop.test/tea")
	if s.fetches.Load() == before {
		s.t.Error("a page was served from the cleared cache")
	}
	s.send("POST /cache/purge?by=group&what=/tea", 400, "text/html")
}

func (s *shop) confinesTenants() {
	s.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	s.logIn("admin:blog", "blog")
	s.wantRow(`Hit rate HTTP responses 2 – – – – Clear Redis keys of blog, measured \d+ seconds? ago 2 0 0 B – –`)
	listed := s.api("GET /v1/caches", 200, nil)
	if strings.Contains(listed, "prices") || !strings.Contains(listed, `"entries":0,"bytes":0,"hits":0,"misses":0`) {
		s.t.Errorf("GET /v1/caches = %s, want no Go cache and no figures", listed)
	}
	s.api(`POST /v1/caches/purge {"name":"prices","all":true}`, 403, nil)
	s.send("POST /cache/go?name=prices&tenant=blog", 403, "text/html")
}
