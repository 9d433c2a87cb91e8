package server_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/gorilla/websocket"

	"klatch"
	"klatch/internal/testkit/sockettest"
	"klatch/server"
)

// openSite opens a node whose app listener serves site.
func openSite(t *testing.T, site http.HandlerFunc, probePrefix string) (n *klatch.Node, url string) {
	t.Helper()
	servers := server.New(server.Options{Site: func(*klatch.Node) http.Handler { return site }})
	n = open(t, klatch.Config{
		Store:   "memory:",
		Servers: servers,
		Settings: map[string]string{
			"app": "127.0.0.1:0", "probe-prefix": probePrefix,
		},
	})
	return n, "http://" + servers.Address("app")
}

func TestShutdownEndsEventStreams(t *testing.T) {
	n, url := openSite(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}, "")
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	request.Header.Set("Accept", "text/event-stream")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if err := n.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	if _, err := io.ReadAll(response.Body); err != nil {
		t.Errorf("the stream ended with %v, want EOF", err)
	}
}

func TestProbePrefixFreesPathsForSite(t *testing.T) {
	for prefix, sitePrefix := range map[string]string{"": "/.klatch", "/.klatch": ""} {
		site := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "site") }
		_, url := openSite(t, site, prefix)
		for _, probe := range []string{"/healthz", "/readyz"} {
			for path, want := range map[string]string{prefix + probe: "", sitePrefix + probe: "site"} {
				status, text := send(t, http.MethodGet, url+path, "")
				starting := path == prefix+"/readyz" && status == http.StatusServiceUnavailable
				if status != http.StatusOK && !starting || text != want {
					t.Errorf("prefix %q: GET %s = %d %q, want 200 %q", prefix, path, status, text, want)
				}
			}
		}
	}
}

func TestSocketIsMeasuredAndClosedAtShutdown(t *testing.T) {
	servers := server.New(server.Options{})
	n := open(t, klatch.Config{Store: "memory:", Servers: servers, Settings: map[string]string{"http": "127.0.0.1:0"}})
	s, status := sockettest.Dial(t, new(http.Transport), "http://"+servers.Address("http"), nil)
	if s == nil {
		t.Fatalf("the upgrade got status %d, want 101", status)
	}
	for range 7 {
		s.Do(http.StatusNotFound, sockettest.Message{ID: 1, Method: http.MethodGet, Path: "/v1/documents/a"})
	}
	w := httptest.NewRecorder()
	servers.Metrics().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if !regexp.MustCompile(`requests_total\{.*"4xx".*\} 7\n`).Match(w.Body.Bytes()) {
		t.Errorf("got these metrics, want seven responses of the class 4xx:\n%s", w.Body)
	}
	if err := n.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	s.WantClosed(websocket.CloseGoingAway)
}
