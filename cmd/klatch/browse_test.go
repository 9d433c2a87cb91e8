package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"
	"go.uber.org/zap"

	"klatch"
	"klatch/internal/testkit"
	"klatch/server"
)

func TestKeysAndCachesAreListed(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
	}))
	defer origin.Close()
	servers, admin, port := server.New(server.Options{}), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	node, err := klatch.Open(klatch.Config{
		Name: "n1", Store: "memory:", Servers: servers, Origin: origin.URL, Zap: zap.NewNop(),
		Settings: map[string]string{"admin": admin, "redis": port},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	conn, err := redis.Dial("tcp", port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Do("MSET", "greeting", "hello", "sess:secret", "{}"); err != nil {
		t.Fatal(err)
	}
	load := func(context.Context, int) (int, error) { return 1, nil }
	prices := klatch.NewCache(node, "prices", load, klatch.CacheOptions[int, int]{})
	if _, err := prices.Get(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	visit := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://shop.test/tea", nil)
	servers.Proxy().ServeHTTP(httptest.NewRecorder(), visit)

	for want, args := range map[string][]string{
		`greeting +0 +string +5 +-`:               {"redis", "keys", "--prefix", "gree", "--database", "0"},
		`sess:…\S{8} +0 +string +2 +-`:            {"redis", "keys", "--prefix", "sess:", "--type", "string"},
		`http://shop.test/tea +fresh +0 +\S+ +n1`: {"cache", "list", "--prefix", "/t"},
		`prices +1 +\d+ +0 +1 +n1`:                {"go-cache", "list"},
		`7 +fresh +\d+ +\S+ +n1`:                  {"go-cache", "entries", "--cache", "prices"},
	} {
		got, err := run(t, append(args, "--admin", admin)...)
		if err != nil || !regexp.MustCompile(`^.*\n`+want+`\n$`).MatchString(got) {
			t.Errorf("klatch %q = %q, %v, want one row like %q", args, got, err, want)
		}
	}
	_, err = run(t, "go-cache", "entries", "--admin", admin)
	if err == nil || !strings.Contains(err.Error(), "--cache") {
		t.Errorf("klatch go-cache entries = %v, want an error that names --cache", err)
	}
}
