package demo

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/cli"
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
			err := Suggest(t.Context(), Client{BasePort: port}, cli.NoNodeError{URL: "http://127.0.0.1:7071"})
			want := "specify another with --admin"
			if test.recommends {
				want = fmt.Sprintf("--admin http://127.0.0.1:%d", port+3)
			}
			if got := err.Error(); !strings.HasSuffix(got, want) {
				t.Errorf("Suggest() = %q, want it to end with %q", got, want)
			}
		})
	}
}
