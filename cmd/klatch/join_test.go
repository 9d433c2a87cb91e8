package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestJoinReportsPartialSuccess(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"joined": 1}`)
	}))
	defer node.Close()
	const want = "only 1 of the 2 addresses"
	out, err := run(t, "join", "a:7946", "b:7946", "--admin", node.URL)
	if err != nil || !strings.Contains(out, want) {
		t.Errorf("printed %q, %v, want %q", out, err, want)
	}
}
