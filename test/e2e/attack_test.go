//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// TestAttack attacks a three-node cluster from outside, both through HAProxy with the shipped configuration and
// directly on the nodes' ports. Each attack worked against an earlier version, or resembles one that did. The -long
// flag adds repetitions.
func TestAttack(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	for _, attack := range []struct {
		name string
		run  func(*testing.T, *site)
	}{
		{"A header does not switch locking off", headerAgainstLocking},
		{"A page for one user is not given to others", pagesOfOthers},
		{"An odd request does not poison the cache", oddRequests},
		{"A host with a path in it reaches no other URL", hostsWithPaths},
		{"Forged gossip changes nothing", forgedGossip},
		{"No secret of a session is in logs, metrics, events or the store", leakedSecrets},
		{"A web page cannot steer the API", pagesAgainstTheAPI},
		{"Unauthenticated clients cannot purge", unauthenticatedPurges},
		{"Forwarding headers of clients are not believed", forwardingHeaders},
		{"Writes to many URLs leave other objects in the cache", writesToManyURLs},
		{"Requests that bypass the cache share a fetch", bypassTogether},
		{"A forged version costs few reads of the store", forgedVersions},
		{"Different queries do not fill the store", queriesAgainstTheDisk},
		{"A slow request body times out", tricklingBody},
	} {
		t.Run(attack.name, func(t *testing.T) { attack.run(t, s) })
	}
}

// site is a public website on three nodes, with one HAProxy in front of the test application and another in front of
// the caching proxy.
type site struct {
	nodes  nodes
	store  string // store URL
	origin *origin
	app    haproxy // in front of the test application
	pages  haproxy // in front of the caching proxy
}

func startSite(t *testing.T) *site {
	t.Helper()
	s := &site{origin: newOrigin(t)}
	s.store = testcluster.SQLite(t)
	s.nodes = startNodesOn(t, 3, s.store, "--origin", s.origin.URL, "--session.locking", "exclusive",
		"--session.read-only", "GET /")
	s.app = startHAProxy(t, s.nodes)
	var proxies []string
	for i, n := range s.nodes {
		proxies = append(proxies, fmt.Sprintf("NODE%d=%s", i+1, n.Proxy))
	}
	s.pages = runHAProxy(t, proxies...)
	return s
}

// origin is the web server behind the caching proxy. It counts requests per path.
type origin struct {
	*httptest.Server
	mu    sync.Mutex // guards asked
	asked map[string]int
}

// newOrigin starts a deliberately vulnerable origin, whose responses depend on client headers and query parameters.
func newOrigin(t *testing.T) *origin {
	o := &origin{asked: map[string]int{}}
	mux := http.NewServeMux()
	changed := time.Now().Add(-240 * time.Hour).UTC().Format(http.TimeFormat)
	user := func(r *http.Request) string {
		if cookie, err := r.Cookie("user"); err == nil {
			return cookie.Value
		}
		return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	}
	// /account is a personalized page. The "control" query parameter sets the response's Cache-Control header.
	mux.HandleFunc("/account", func(w http.ResponseWriter, r *http.Request) {
		if control := r.URL.Query().Get("control"); control != "" {
			w.Header().Set("Cache-Control", control)
		}
		w.Header().Set("Last-Modified", changed)
		fmt.Fprintf(w, "hello %s", user(r))
	})
	mux.HandleFunc("/picky", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		switch {
		case r.Header.Get("Accept") == "odd/type":
			w.WriteHeader(http.StatusNotAcceptable)
		case r.Header.Get("X-Odd") != "":
			w.WriteHeader(http.StatusBadRequest)
		case r.URL.Query().Get("login") != "" && user(r) == "":
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, "a page")
	})
	mux.HandleFunc("/links", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		for name, values := range r.Header {
			fmt.Fprintf(w, "%s: %s\n", name, values)
		}
	})
	mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(200 * time.Millisecond) // long enough for concurrent requests to overlap
		w.Header().Set("Cache-Control", "public, max-age=600")
		fmt.Fprint(w, "slow")
	})
	large := bytes.Repeat([]byte("0123456789abcdef"), 100<<10/16)
	mux.HandleFunc("/large", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		_, _ = w.Write(large) // fails if the proxy has closed the connection
	})
	mux.Handle("/app", http.NotFoundHandler()) // runHAProxy waits for a 404 from /app
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // fails if the client closes the connection early
		w.Header().Set("Cache-Control", "public, max-age=600")
		fmt.Fprintf(w, "%s%s", r.Host, r.URL.Path)
	})
	o.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.mu.Lock()
		o.asked[r.URL.Path]++
		o.mu.Unlock()
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(o.Close)
	return o
}

func (o *origin) count(path string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.asked[path]
}

// page sends a request to the caching proxy through HAProxy.
func (s *site) page(t *testing.T, method, path string, headers ...string) reply {
	t.Helper()
	a, err := request(t.Context(), method, "http://"+s.pages.nonsticky+path, "", headers...)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return a
}

// raw sends text verbatim, so that tests can send malformed requests. It returns the response's status and body, or
// status 0 if there is no response.
func raw(t *testing.T, address, text string) (status int, body string) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, maxWait)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(maxWait))
	if _, err := io.WriteString(conn, text); err != nil {
		return 0, ""
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	read, _ := io.ReadAll(response.Body) // a partial body is still worth checking
	return response.StatusCode, string(read)
}

// together runs n concurrent calls of action and returns how many reported true.
func together(n int, action func(i int) bool) int {
	var succeeded atomic.Int64
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			if action(i) {
				succeeded.Add(1)
			}
		})
	}
	running.Wait()
	return int(succeeded.Load())
}

func headerAgainstLocking(t *testing.T, s *site) {
	for name, address := range map[string]string{"HAProxy": s.app.nonsticky, "the listener": s.nodes[0].App} {
		url := "http://" + address + "/app"
		cookie := send(t, http.MethodPost, url+"?attributes=1", "", []int{http.StatusCreated}).cookie
		paid := together(20, func(int) bool {
			a, err := request(t.Context(), http.MethodPut, url+"?name=paid&add=1&sleep=20", "",
				"Cookie: klatch="+cookie, "Klatch-Read-Only: true")
			return err == nil && a.status == http.StatusOK
		})
		shown := send(t, http.MethodGet, url, "", ok, "Cookie: klatch="+cookie)
		final := s.nodes[0].do(http.MethodGet, "/v1/sessions/"+shown.app.Session+"?consistency=latest", "", ok)
		if paid != 20 || final.attribute("paid") != "20" {
			t.Errorf("through %s %d of 20 payments succeeded one at a time: %s", name, paid, final.body)
		}
	}
}

func pagesOfOthers(t *testing.T, s *site) {
	for i, control := range []string{
		"", "max-age=60", "proxy-revalidate,+max-age=60", "private,+max-age=60", "must-revalidate",
	} {
		for _, credentials := range []string{"Cookie: user=ann", "Authorization: Bearer ann"} {
			cookies := strings.HasPrefix(credentials, "Cookie")
			if control == "must-revalidate" ||
				cookies && !strings.HasPrefix(control, "private") && strings.Contains(control, "max-age") {
				continue // the origin allows shared caching here
			}
			path := fmt.Sprintf("/account?control=%s&n=%d%t", control, i, cookies)
			if a := s.page(t, http.MethodGet, path, credentials); string(a.body) != "hello ann" {
				t.Fatalf("ann got %q, want her own page", a.body)
			}
			for range 2 * len(s.nodes) {
				if a := s.page(t, http.MethodGet, path); strings.Contains(string(a.body), "ann") {
					t.Errorf("Cache-Control %q, %s: another client got %q", control, credentials, a.body)
				}
			}
		}
	}
}

func oddRequests(t *testing.T, s *site) {
	for i, odd := range []string{"Accept: odd/type", "X-Odd: 1"} {
		path := fmt.Sprintf("/picky?n=%d", i)
		if a := s.page(t, http.MethodGet, path, odd); a.status < 400 {
			t.Fatalf("the odd request got %d", a.status)
		}
		for range 2 * len(s.nodes) {
			if a := s.page(t, http.MethodGet, path); a.status != http.StatusOK {
				t.Errorf("after a request with %q others got %d", odd, a.status)
			}
		}
	}
	if a := s.page(t, http.MethodGet, "/picky?login=1"); a.status != http.StatusUnauthorized {
		t.Fatalf("without a login: %d", a.status)
	}
	if a := s.page(t, http.MethodGet, "/picky?login=1", "Authorization: Bearer ann"); a.status != http.StatusOK {
		t.Errorf("after a 401 the same client cannot log in: %d", a.status)
	}
}

func hostsWithPaths(t *testing.T, s *site) {
	for name, address := range map[string]string{
		"HAProxy": s.pages.nonsticky, "the proxy": s.nodes[0].Proxy, "the application": s.nodes[0].App,
		"the API": s.nodes[0].API,
	} {
		for _, host := range []string{
			"shop.example/dir", "shop.example?q", "a@shop.example", "shop.example:80:80", "shop example",
			"shop.example:x", "shop.example#f", `shop.example\dir`,
		} {
			status, body := raw(t, address, "GET /static HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n")
			if status != http.StatusBadRequest {
				t.Errorf("%s took the host %q: %d %.60q", name, host, status, body)
			}
		}
	}
}

func pagesAgainstTheAPI(t *testing.T, s *site) {
	for name, headers := range map[string][]string{
		"a rebound name":     {"Host: evil.example"},
		"a page's form":      {"Origin: http://evil.example"},
		"a page's own fetch": {"Sec-Fetch-Site: cross-site"},
	} {
		for _, address := range []string{s.nodes[0].API, s.nodes[0].Admin} {
			text := "POST /v1/sessions HTTP/1.1\r\nConnection: close\r\nContent-Length: 2\r\n"
			if !strings.HasPrefix(headers[0], "Host") {
				text += "Host: " + address + "\r\n"
			}
			status, body := raw(t, address, text+strings.Join(headers, "\r\n")+"\r\n\r\n{}")
			if status < 400 || status >= 500 {
				t.Errorf("%s created a session: %d %.100s", name, status, body)
			}
		}
	}
}

func unauthenticatedPurges(t *testing.T, s *site) {
	s.page(t, http.MethodGet, "/purged") // warm one node's cache
	for _, method := range []string{"PURGE", "BAN", http.MethodTrace, http.MethodConnect} {
		status, _ := raw(t, s.pages.nonsticky,
			method+" /purged HTTP/1.1\r\nHost: "+s.pages.nonsticky+"\r\nConnection: close\r\n\r\n")
		if status < 400 || status >= 500 {
			t.Errorf("%s = %d, want 4xx", method, status)
		}
	}
}

func forwardingHeaders(t *testing.T, s *site) {
	const evil = "evil.example"
	var forged []string
	for _, name := range []string{
		"X-Forwarded-Host", "X-Forwarded-For", "X-Forwarded-Server", "X-Real-IP", "X-Client-IP", "X-Cluster-Client-IP",
		"True-Client-IP",
		"CF-Connecting-IP", "X-Original-URL", "X-Rewrite-URL", "X-Host", "Proxy", "Klatch-Tenant", "Klatch-Lock",
	} {
		forged = append(forged, name+": "+evil)
	}
	forged = append(forged, `Forwarded: for=1.2.3.4;host=evil.example`)
	for i, address := range []string{s.pages.nonsticky, s.nodes[0].Proxy} {
		a, err := request(t.Context(), http.MethodGet, fmt.Sprintf("http://%s/links?n=%d", address, i), "", forged...)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(a.body)) {
			if strings.Contains(line, evil) {
				t.Errorf("the origin received %q", line)
			}
		}
	}
}

func writesToManyURLs(t *testing.T, s *site) {
	url := "http://" + s.nodes[0].Proxy
	get := func(path string) reply { return send(t, http.MethodGet, url+path, "", ok) }
	get("/kept")
	before := s.origin.count("/kept")
	const writers = 60 // purge writes are paced, so the rate depends on how many requests share each
	written := together(writers, func(writer int) bool {
		for i := range 6000 / writers {
			a, err := request(t.Context(), http.MethodPost, fmt.Sprintf("%s/written/%d/%d", url, writer, i), "")
			if err != nil || a.status != http.StatusOK {
				return false
			}
		}
		return true
	})
	if written != writers {
		t.Fatalf("%d of %d writers succeeded", written, writers)
	}
	get("/kept")
	if after := s.origin.count("/kept"); after != before {
		t.Errorf("writes to other URLs removed this page from the cache: the origin got %d more requests", after-before)
	}
}

func bypassTogether(t *testing.T, s *site) {
	url := "http://" + s.nodes[0].Proxy + "/slow"
	send(t, http.MethodGet, url, "", ok)
	before := s.origin.count("/slow")
	const clients = 60
	together(clients, func(int) bool {
		_, err := request(t.Context(), http.MethodGet, url, "", "Cache-Control: no-cache")
		return err == nil
	})
	if asked := s.origin.count("/slow") - before; asked > clients/4 {
		t.Errorf("%d parallel requests with no-cache caused %d requests to the origin", clients, asked)
	}
}

func forgedVersions(t *testing.T, s *site) {
	n := s.nodes[0]
	cookie := send(t, http.MethodPost, "http://"+n.App+"/app?attributes=1", "", []int{http.StatusCreated}).cookie
	secret, _, _ := strings.Cut(cookie, "~")
	reads := func() int { return n.counter("klatch_store_operations_total", `verb="get"`, `kind="session"`) }
	before := reads()
	const requests = 200
	answered := together(requests, func(int) bool {
		a, err := request(t.Context(), http.MethodGet, "http://"+n.App+"/app", "",
			"Cookie: klatch="+secret+"~9000000000000000000."+n.Name)
		return err == nil && a.status == http.StatusOK
	})
	if answered != requests {
		t.Errorf("%d of %d requests with a forged version completed", answered, requests)
	}
	if asked := reads() - before; asked > requests+5 { // as for unknown secrets, plus the session's upkeep
		t.Errorf("%d requests with a forged version caused %d reads of the store, want one each", requests, asked)
	}
}

func tricklingBody(t *testing.T, s *site) {
	conn, err := net.Dial("tcp", s.nodes[0].Proxy)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /upload HTTP/1.1\r\nHost: shop.example\r\nContent-Length: 100000\r\n\r\n")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, conn) // returns when the node closes the connection
	}()
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	for tick := time.NewTicker(time.Second); ; {
		select {
		case <-ended:
			return
		case <-ctx.Done():
			t.Fatalf("a client that sends one byte a second still has its connection after %s", maxWait)
		case <-tick.C:
			_, _ = conn.Write([]byte("x")) // fails after the node has closed the connection
		}
	}
}
