package node

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/tenant"
)

// couch is a fake CouchDB with one database, shop. Every change updates its single page.
type couch struct {
	*httptest.Server
	changes atomic.Int64
	changed chan struct{} // send to emit a change
	opened  chan string   // receives the credentials when the feed is opened
	closed  chan struct{} // signaled when the feed is closed
}

func newCouch(t *testing.T) *couch {
	c := &couch{changed: make(chan struct{}), opened: make(chan string, 9), closed: make(chan struct{}, 9)}
	pages := http.NewServeMux()
	pages.HandleFunc("GET /shop/tea", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, c.changes.Load())
	})
	pages.HandleFunc("GET /shop", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"update_seq":"%d-abc","instance_start_time":"1700000000"}`, c.changes.Load())
	})
	pages.HandleFunc("GET /shop/_changes", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		user, password, _ := r.BasicAuth()
		c.opened <- user + ":" + password
		defer func() { c.closed <- struct{}{} }()
		for {
			select {
			case <-c.changed:
				fmt.Fprintf(w, `{"seq":"%d-abc","id":"tea","changes":[{"rev":"1-a"}]}`+"\n", c.changes.Add(1))
				_ = http.NewResponseController(w).Flush()
			case <-r.Context().Done():
				return
			}
		}
	})
	c.Server = httptest.NewServer(pages)
	t.Cleanup(c.Close)
	return c
}

// Two tenants share an origin, but only tenant a subscribes to its change feed.
func TestChangeFeedIsPerTenant(t *testing.T) {
	database := newCouch(t)
	file := filepath.Join(t.TempDir(), "logins")
	if err := os.WriteFile(file, []byte("http://127.0.0.1:1 wrong:wrong\n"+database.URL+" klatch:a b:c\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	n := startWithTenants(t, func(c *Config) {
		c.Proxy, c.Origin, c.Changes.CredentialsFile = "127.0.0.1:0", originAt(t, database.URL), file
	})
	change := func(settings map[string]string) {
		t.Helper()
		if _, err := n.tenants.Put(t.Context(), tenant.Condition{}, tenant.Draft{
			Name: "a", Hosts: []string{"a.example"}, Settings: settings,
		}); err != nil {
			t.Fatal(err)
		}
	}
	reads := func(host, want string) {
		t.Helper()
		if got := n.send(t, "proxy", host, http.MethodGet, "/shop/tea", ""); got.text != want {
			t.Errorf("%s reads %q, want %q", host, got.text, want)
		}
	}
	reads("b.example", "0")
	change(map[string]string{"changes.feed": database.URL + "/shop"})
	if user := <-database.opened; user != "klatch:a b:c" {
		t.Errorf("feed credentials = %q, want those for the database's URL", user)
	}
	reads("a.example", "0")

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+n.Address("http")+"/v1/events?topic=url:/shop/tea", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = "a.example"
	events, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Body.Close()
	database.changed <- struct{}{}
	lines := bufio.NewScanner(events.Body)
	for lines.Scan() && !strings.Contains(lines.Text(), "/shop/tea") {
	}
	if lines.Err() != nil {
		t.Fatal(lines.Err())
	}
	reads("a.example", "1")
	reads("b.example", "0")

	change(nil)
	<-database.closed
	change(map[string]string{"changes.feed": database.URL + "/shop"})
	<-database.opened
	if _, err := n.tenants.Remove(t.Context(), "a", tenant.Condition{}); err != nil {
		t.Fatal(err)
	}
	<-database.closed
}
