package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/demo"
)

func TestRefusedRecommendsOnlyRunningDemo(t *testing.T) {
	for _, test := range []struct {
		name, response string // returned by the demo's control port
		recommends     bool
	}{
		{"demo with a node", `[{"name":"n2"}]`, true},
		{"demo without nodes", `[]`, false},
		{"another program", `<html>`, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, test.response)
			}))
			defer control.Close()
			port := control.Listener.Addr().(*net.TCPAddr).Port
			client := nodeClient{base: "http://127.0.0.1:7071", demo: demo.Client{BasePort: port}}
			want := "specify another with --admin"
			if test.recommends {
				want = fmt.Sprintf("--admin http://127.0.0.1:%d", port+3)
			}
			if got := client.refused(t.Context()).Error(); !strings.HasSuffix(got, want) {
				t.Errorf("refused() = %q, want it to end with %q", got, want)
			}
		})
	}
}
