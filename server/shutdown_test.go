package server_test

import (
	"io"
	"net/http"
	"testing"

	"klatch"
	"klatch/internal/node"
	"klatch/server"
)

// openSite opens a node whose proxy and app listeners both serve site.
func openSite(t *testing.T, site http.HandlerFunc, probePrefix string) (n *klatch.Node, urls []string) {
	t.Helper()
	n = open(t, klatch.Config{
		Store:   "memory:",
		Servers: server.New(server.Options{Site: func(*klatch.Node) http.Handler { return site }}),
		Settings: map[string]string{
			"proxy.listen": "127.0.0.1:0", "origin.url": serve(t, site), "app": "127.0.0.1:0", "probe-prefix": probePrefix,
		},
	})
	for _, listener := range []string{"proxy", "app"} {
		urls = append(urls, "http://"+(*node.Node)(n).Address(listener))
	}
	return n, urls
}

func TestOpenAcceptsOriginFieldWithProxyListener(t *testing.T) {
	n := open(t, klatch.Config{
		Store: "memory:", Origin: serve(t, http.NotFoundHandler()), Servers: server.New(server.Options{}),
		Settings: map[string]string{"proxy.listen": "127.0.0.1:0"},
	})
	if status, _ := send(t, http.MethodGet, "http://"+(*node.Node)(n).Address("proxy"), ""); status != 404 {
		t.Errorf("GET / = %d, want the origin's 404", status)
	}
}

func TestShutdownEndsEventStreams(t *testing.T) {
	n, urls := openSite(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}, "")
	var streams []io.Reader
	for _, url := range urls {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		request.Header.Set("Accept", "text/event-stream")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		streams = append(streams, response.Body)
	}
	if err := n.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	for i, stream := range streams {
		if _, err := io.ReadAll(stream); err != nil {
			t.Errorf("the stream from %s ended with %v, want EOF", urls[i], err)
		}
	}
}

func TestProbePrefixFreesPathsForSite(t *testing.T) {
	for prefix, sitePrefix := range map[string]string{"": "/.klatch", "/.klatch": ""} {
		site := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "site") }
		_, urls := openSite(t, site, prefix)
		for _, url := range urls {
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
}
