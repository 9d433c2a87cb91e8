package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"klatch"
)

func TestPurgeSaysWhatAPrefixCovers(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"epoch": "1", "acknowledged": ["n1"], "caches": [{"kind": "http"}]}`)
	}))
	defer node.Close()
	const want = `for the tenant shop: URL "/tea", prefix "/shop/te"` + "\nthe prefix covers /shop/te and /shop/te/*"
	out, err := run(t, "purge", " /tea ", "--prefix", "/shop/te ", "--tenant", "shop",
		"--admin", node.Listener.Addr().String())
	if err != nil || !strings.Contains(out, want) {
		t.Errorf("printed %q, %v, want %q", out, err, want)
	}
}

func TestCommandsOnTenantDataSelectTheTenant(t *testing.T) {
	_, admin := openAdmin(t)
	if _, err := run(t, "tenant", "add", "shop", "--host", "shop.example", "--admin", admin); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"purge --all", "session list", "user logout ann"} {
		for tenant, exists := range map[string]bool{"shop": true, "blog": false} {
			_, err := run(t, append(strings.Fields(command), "--tenant", tenant, "--admin", admin)...)
			if (err == nil || errors.Is(err, errNoProxy)) != exists {
				t.Errorf("%s --tenant %s = %v, want success: %t", command, tenant, err, exists)
			}
		}
	}
}

func TestPurgeSucceedsOnlyIfItInvalidates(t *testing.T) {
	node, admin := openAdmin(t)
	if _, err := run(t, "tenant", "add", "shop", "--host", "shop.example", "--admin", admin); err != nil {
		t.Fatal(err)
	}
	var database atomic.Int64
	load := func(context.Context, string) (int64, error) { return database.Load(), nil }
	prices := klatch.NewCache(node, "prices", load, klatch.CacheOptions[string, int64]{
		Tags: func(string, int64) []string { return []string{"acme"} },
	})
	klatch.NewCache(node, "stock", load, klatch.CacheOptions[string, int64]{})
	for args, refusal := range map[string]string{
		"--cache prices --all":                 "",
		"--cache prices --tag other,acme":      "",
		"--all":                                `add --cache "prices" or --cache "stock"`,
		"--tag acme":                           "no live node runs the proxy",
		"--cache price --all":                  `No live node has the Go cache "price"`,
		"--cache= --all":                       `No live node has the Go cache ""`,
		"--cache stock --tag acme":             "without the option Tags",
		"--cache prices --tag other,_acme":     "",
		"--cache prices --tag _":               "A tag is blank",
		"--cache prices --tag ac*":             "without wildcards",
		"--cache prices":                       "either --tag or --all",
		"--cache prices --all tea":             "no key",
		"--cache prices --all --soft":          "--soft",
		"--cache prices --all --tenant shop":   "all tenants share",
		"--application a --all":                "needs --cache",
		"--application a --cache prices":       "either --tag or --all",
		"--application a --cache prices --all": `No live node has seen the cache "prices" of the application "a"`,
		"http://SHOP.example:8080/tea":         "belongs to another tenant",
		"--prefix https://shop.example/tea":    "belongs to another tenant",
	} {
		before, err := prices.Get(t.Context(), "tea")
		if err != nil {
			t.Fatal(err)
		}
		database.Add(1)
		words := strings.Fields("purge --admin " + admin + " " + args)
		words[len(words)-1] = strings.ReplaceAll(words[len(words)-1], "_", " ")
		out, err := run(t, words...)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("purge %s = %q, %v, want the error %q", args, out, err, refusal)
		}
		after, err := prices.Get(t.Context(), "tea")
		if want := refusal == ""; err != nil || (after != before) != want {
			t.Errorf("after purge %s, Get() = %d, %v, want a change from %d: %t", args, after, err, before, want)
		}
	}
}
