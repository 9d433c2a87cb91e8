package server_test

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch"
	"klatch/server"
)

func open(t testing.TB, config klatch.Config) *klatch.Node {
	t.Helper()
	config.Application = cmp.Or(config.Application, "default")
	node, err := klatch.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return node
}

func send(t *testing.T, method, url, body string, header ...string) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func serve(t *testing.T, handler http.Handler) (url string) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestServersAPIRejectsUnauthenticatedClients(t *testing.T) {
	servers := server.New(server.Options{})
	node := open(t, klatch.Config{Store: "memory:", Servers: servers})
	knowsToken := func(r *http.Request) bool { return r.Header.Get("Authorization") == "Bearer hunter2" }
	guarded, closed := serve(t, servers.API(knowsToken)), serve(t, servers.API(nil))
	for _, path := range []string{
		"/v1/documents/prices", "/v1/sessions/x", "/v1/events?topic=tenant", "/v1/tenants", "/metrics", "/",
	} {
		for _, url := range []string{guarded, closed} {
			if status, text := send(t, http.MethodGet, url+path, ""); status != http.StatusForbidden {
				t.Errorf("GET %s = %d %s, want 403", path, status, text)
			}
		}
	}
	const token = "Bearer hunter2"
	if status, text := send(t, http.MethodPut, guarded+"/v1/documents/prices", "tea 3", "Authorization",
		token); status != http.StatusCreated {
		t.Errorf("PUT = %d %s, want 201", status, text)
	}
	if status, _ := send(t, http.MethodGet, guarded+"/v1/tenants", "", "Authorization",
		token); status != http.StatusNotFound {
		t.Errorf("GET /v1/tenants on the application API = %d, want 404", status)
	}
	found, err := node.Documents().Get(t.Context(), "prices")
	if err != nil || string(found.Body) != "tea 3" {
		t.Errorf("Get() = %+v, %v, want the body that was PUT", found, err)
	}
}

func TestOpenNamesTheImportForAServer(t *testing.T) {
	for _, config := range []klatch.Config{
		{Settings: map[string]string{"admin": "127.0.0.1:0"}},
		{Settings: map[string]string{"changes.feed": "http://127.0.0.1:1/shop"}},
	} {
		config.Store = "memory:"
		_, err := klatch.Open(config)
		if want := `import "klatch/server"`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open(%+v) = %v, want an error with %s", config, err, want)
		}
	}
}
