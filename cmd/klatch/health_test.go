package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/http/problem"
)

func TestHealthExitStatus(t *testing.T) {
	for name, c := range map[string]struct {
		args         []string
		path         string
		status       int
		body         string
		healthy      bool
		saysAnywhere string
	}{
		"ready": {
			path: "/readyz", status: 200, body: `{"node":"n1","ready":true,"state":"ready"}`, healthy: true,
			saysAnywhere: "n1 is ready",
		},
		"degraded": {
			path: "/readyz", status: 200,
			body: `{"node":"n1","ready":true,"state":"ready",` +
				`"problems":[{"name":"store-down","text":"it is off","since":"2026-01-02T03:04:05Z"}]}`,
			healthy: true, saysAnywhere: "store-down since",
		},
		"draining": {
			path: "/readyz", status: 503, body: `{"node":"n1","ready":false,"state":"draining"}`,
			saysAnywhere: "not ready: draining",
		},
		"live": {
			args: []string{"--live"}, path: "/healthz", status: 200, body: `{"node":"n1","status":"ok"}`, healthy: true,
			saysAnywhere: "n1 is ok",
		},
		"json": {
			args: []string{"-o", "json"}, path: "/readyz", status: 200, body: `{"node":"n1"}`, healthy: true,
			saysAnywhere: `{"node":"n1"}`,
		},
		"not a node": {path: "/readyz", status: 200, body: `<html>`, saysAnywhere: "admin address"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != c.path {
					t.Errorf("path = %s, want %s", r.URL.Path, c.path)
				}
				w.WriteHeader(c.status)
				_, _ = w.Write([]byte(c.body))
			}))
			defer server.Close()
			var out bytes.Buffer
			root := newRoot()
			root.SetOut(&out)
			root.SetArgs(append([]string{"health", "--admin", server.URL}, c.args...))
			err := root.Execute()
			said := out.String()
			if err != nil {
				said += err.Error()
			}
			if (err == nil) != c.healthy || !strings.Contains(said, c.saysAnywhere) {
				t.Errorf("healthy is %v, says %q; want %v, %q", err == nil, said, c.healthy, c.saysAnywhere)
			}
		})
	}
}

func TestHealthTimesOut(t *testing.T) {
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer server.Close()
	defer close(release)
	root := newRoot()
	root.SetArgs([]string{"health", "--admin", server.URL, "--timeout", "20ms"})
	if err := root.Execute(); err == nil || !strings.Contains(err.Error(), "within 20ms") {
		t.Errorf("health = %v, want a timeout after 20ms", err)
	}
}

func TestClientSuggestsAdminAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problem.NotFound(r.URL.Path).Write(w)
	}))
	defer server.Close()
	if _, err := run(t, "members", "--admin", server.URL); err == nil ||
		!strings.Contains(err.Error(), "--admin address") {
		t.Errorf("%v, want an error that asks for the admin address", err)
	}
}
