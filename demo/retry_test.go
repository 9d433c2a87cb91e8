package demo

import (
	"net/http"
	"strings"
	"testing"
)

func TestBalancerRetriesDialErrorWithBody(t *testing.T) {
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodGet} {
		t.Run(method, func(t *testing.T) {
			p, apps := startBackends(t, never, 2)
			url := startBalancer(t, p, sticky)
			apps[0].server.Close()
			body := strings.Repeat("the whole body; ", 10_000)
			status, text := fetch(t, method, url+"/app", "id~1.n1", body)
			if want := "n2 " + method + " /app " + body; status != http.StatusOK || text != want {
				t.Errorf("status %d, %d bytes %.60q; want %d bytes", status, len(text), text, len(want))
			}
			if p.all()[0].ready.Load() {
				t.Error("the node that refused still counts as ready")
			}
		})
	}
}

func TestBalancerRetriesSafeMethods(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodOptions} {
		p, apps := startBackends(t, never, 2)
		url := startBalancer(t, p, sticky)
		apps[0].broken.Store(true)
		status, text := fetch(t, method, url+"/app", "id~1.n1", "")
		if want := "n2 " + method + " /app "; status != http.StatusOK || text != want {
			t.Errorf("%s: status %d, %q; want %q", method, status, text, want)
		}
	}
}

func TestBalancerDoesNotRetryUnsafeMethods(t *testing.T) {
	for _, c := range []struct{ method, body string }{
		{http.MethodPost, "body"}, {http.MethodPost, ""}, {http.MethodPut, ""},
		{http.MethodDelete, ""}, {http.MethodPatch, "body"},
	} {
		p, apps := startBackends(t, never, 2)
		url := startBalancer(t, p, sticky)
		// Warm up the connection, because net/http retries failed requests only on reused connections.
		servedBy(t, url, "id~1.n1")
		apps[0].broken.Store(true)
		status, text := fetch(t, c.method, url+"/app", "id~1.n1", c.body)
		expectProblem(t, status, text, http.StatusBadGateway, "urn:klatch:error:node-lost")
		if first, second := apps[0].requests.Load(), apps[1].requests.Load(); first != 2 || second != 0 {
			t.Errorf("%s %q: the nodes saw %d and %d requests, want 2 and 0", c.method, c.body, first, second)
		}
	}
}

func TestBalancerDoesNotRetryConsumedBody(t *testing.T) {
	p, apps := startBackends(t, never, 2)
	url := startBalancer(t, p, sticky)
	apps[0].broken.Store(true)
	status, text := fetch(t, http.MethodGet, url+"/app", "id~1.n1", "a GET with a body")
	expectProblem(t, status, text, http.StatusBadGateway, "urn:klatch:error:node-lost")
}
