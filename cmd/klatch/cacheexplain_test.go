package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestCacheExplainCommand(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if r.URL.Path == "/login" {
			w.Header().Set("Set-Cookie", "sid=hunter2")
		}
	}))
	t.Cleanup(origin.Close)
	expect := startCache(t, origin.URL, "[{ignore-query: gclid}, {name: cart, match: {cookie: cart}, bypass: true}]")
	const site = "https://shop.example"
	expect("not cached: no response is stored under this key", "explain", site+"/tea")
	expect("cached on 1 of 1 nodes", "explain", site+"/tea?gclid=1", "--fetch")
	expect("key "+site+"/tea#", "explain", site+"/tea?gclid=2")
	expect("matched rule 1, rule 2 (cart)", "explain", site+"/tea", "-H", "Cookie: cart=1")
	expect("n1 bypass: only GET and HEAD", "explain", site+"/tea", "-X", "POST")
	expect("n1 local: the request is a purge", "explain", site+"/tea", "-X", "PURGE")
	expect("n1 local: the proxy itself responds with 501", "explain", site+"/tea", "-X", "TRACE")
	expect("n1 hit", "explain", site+"/tea")

	out := expect("not cached: the response sets a cookie", "explain", site+"/login", "--fetch")
	if strings.Contains(out, "hunter2") || !strings.Contains(out, "Set-Cookie: sid") {
		t.Errorf("printed\n%s\nwant the cookie's name without its value", out)
	}
	expect("only a GET or HEAD", "explain", site+"/tea", "-X", "PURGE", "--fetch")
	expect("the host selects the tenant", "explain", "/tea")
	expect("header 1: use the form", "explain", site, "-H", "cart=1")
}
