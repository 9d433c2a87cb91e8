package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/tenant"
	"klatch/server"
)

func TestChangeFeedSendsPasswordOnlyToItsServer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "logins")
	for text, valid := range map[string]bool{
		"http://couch:5984/ ann:secret": true,
		"ann:secret":                    false,
		"http://couch:5984 ann":         false,
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := parse(texts{"changes.credentials-file": file})
		if err != nil {
			t.Fatal(err)
		}
		err = node.Check(&cfg, node.ServersOf(server.New(server.Options{Modules: []server.Module{New()}})))
		if (err == nil) != valid ||
			err != nil && (!errors.Is(err, config.ErrInvalid) || strings.Contains(err.Error(), "ann")) {
			t.Errorf("Check(%q) = %v, want valid = %t and no credentials in the error", text, err, valid)
		}
	}
	ann := url.User("ann")
	all := logins{{"http://couch:5984/shop/", ann}, {"http://couch/", ann}}
	for database, want := range map[string]bool{
		"http://couch:5984/shop": true, "http://couch:5984/shop2": false, "http://couch/a": true,
		"http://couch.example/a": false, "https://couch/a": false,
	} {
		if got := all.find(parseURL(t, database)) != nil; got != want {
			t.Errorf("%s has a user: %v, want %v", database, got, want)
		}
	}
}

func TestChangeFeedPurgesAffectedURLs(t *testing.T) {
	for name, c := range map[string]struct {
		paths []string
		want  []string
	}{
		"everything":       {nil, []string{""}},
		"paths":            {[]string{"/shop/a", "/list?of=a"}, []string{"prefix:/shop/a", "url:/list?of=a"}},
		"the front page":   {[]string{"/"}, []string{"url:/"}},
		"no host":          {[]string{"//:a"}, []string{"prefix://:a"}}, // from the template /$1/$2 if $1 is empty
		"all below a path": {[]string{"/shop/*"}, []string{"prefix:/shop"}},
	} {
		if got, err := scopesOf(c.paths); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: scopesOf = %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func parseURL(t *testing.T, text string) *url.URL {
	t.Helper()
	parsed, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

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
	n := startWithTenants(t, texts{"origin.url": database.URL, "changes.credentials-file": file})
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
	request.Header.Set("Klatch-Client", "test")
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
