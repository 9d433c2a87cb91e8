//go:build e2e && linux

package bench

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

// serverPair is two servers of an application. It has no load balancer, so that a scenario can choose the server.
type serverPair struct {
	framework string
	servers   []*applications.Server
	provider  applications.Provider
	transport *http.Transport
	gates     sync.Map // from a gate's ID to the func() that runs while a request waits there
}

// startPairs starts two servers of each application on the bridge's host. env selects their store.
func startPairs(b *testing.B, bridge *netns.Bridge, env []string, apps ...applications.Application) []*serverPair {
	provider := applications.StartProvider(b, bridge.Address(netns.BridgeHost)+":9000", bridge)
	env = append(env, provider.Env())
	var pairs []*serverPair
	for i, app := range apps {
		transport := &http.Transport{DialContext: netns.Dial}
		pair := &serverPair{framework: app.Name, provider: provider, transport: transport}
		b.Cleanup(pair.transport.CloseIdleConnections)
		gate := pair.serveGates(b, bridge)
		for n := 1; n <= 2; n++ {
			address := fmt.Sprint(bridge.Address(netns.BridgeHost), ":", 8000+10*i+n)
			s := &applications.Server{Name: fmt.Sprint("n", n), Address: address, Namespace: bridge}
			// The load is too light to repay Java's optimizing compiler.
			app.StartServer(b, s, append(env, "GATE="+gate, "JDK_JAVA_OPTIONS=-XX:TieredStopAtLevel=1")...)
			pair.servers = append(pair.servers, s)
		}
		pairs = append(pairs, pair)
	}
	return pairs
}

// serveGates returns the URL that the servers request in order to wait at a gate.
func (p *serverPair) serveGates(b *testing.B, bridge *netns.Bridge) string {
	var listener net.Listener
	check(b, bridge.Do(func() (err error) {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	}))
	handler := func(_ http.ResponseWriter, r *http.Request) {
		if meanwhile, ok := p.gates.LoadAndDelete(r.URL.Path[1:]); ok {
			meanwhile.(func())()
		}
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handler)}}
	server.Start()
	b.Cleanup(server.Close)
	return server.URL
}

// send returns the status and body of a response.
func (p *serverPair) send(jar http.CookieJar, server int, method, path, form string) (int, []byte, error) {
	request, err := http.NewRequest(method, "http://"+p.servers[server].Address+path, strings.NewReader(form))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	client := http.Client{Jar: jar, Transport: p.transport, Timeout: testcluster.Timeout}
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// user is someone who has logged in, with a record of what the application has acknowledged since.
type user struct {
	pair      *serverPair
	number    int
	browser   http.CookieJar
	oldCookie fixedCookies // as the browser had it after the login

	mu         sync.Mutex
	increments map[string]int // by attribute
	loggedOut  bool
	failures   []string
	slowest    time.Duration

	// What inspect has found.
	lost                            int // increments
	oldCookieWorks, browserLoggedIn bool
}

// fixedCookies is a cookie jar that ignores Set-Cookie.
type fixedCookies []*http.Cookie

func (c fixedCookies) Cookies(*url.URL) []*http.Cookie   { return c }
func (fixedCookies) SetCookies(*url.URL, []*http.Cookie) {}

func (u *user) logIn() error {
	u.browser, _ = cookiejar.New(nil) // never fails
	form := fmt.Sprint("password=secret&username=", u.number+1)
	for server, path := range []string{"/login", "/app"} {
		status, body, err := u.pair.send(u.browser, server, http.MethodPost, path, form)
		if err != nil || status/100 != 2 {
			return fmt.Errorf("POST %s: status %d, error %v: %s", path, status, err, body)
		}
		form = ""
	}
	u.oldCookie = u.browser.Cookies(&url.URL{Scheme: "http", Host: u.pair.servers[0].Address})
	return nil
}

// request sends a request from the browser. If it succeeds, acknowledged runs with u.mu held.
func (u *user) request(server int, method, path string, acknowledged func()) {
	began := time.Now()
	status, _, err := u.pair.send(u.browser, server, method, path, "")
	u.mu.Lock()
	defer u.mu.Unlock()
	u.slowest = max(u.slowest, time.Since(began))
	switch {
	case err != nil:
		u.failures = append(u.failures, "no complete response")
	case status != http.StatusOK:
		u.failures = append(u.failures, fmt.Sprint("status ", status))
	default:
		acknowledged()
	}
}

func (u *user) increment(server int, path, attribute string, delay time.Duration) {
	path += fmt.Sprintf("?name=%s&add=1&sleep=%d", attribute, delay.Milliseconds())
	u.request(server, http.MethodPut, path, func() { u.increments[attribute]++ })
}

func (u *user) logOut(server int) {
	u.request(server, http.MethodPost, "/logout", func() { u.loggedOut = true })
}

// slowRequest reads the session, waits until meanwhile has returned, and then sets an attribute.
func (u *user) slowRequest(server int, meanwhile func()) {
	gate := strconv.Itoa(u.number)
	u.pair.gates.Store(gate, meanwhile)
	u.request(server, http.MethodPut, "/app?name=x&value=1&gate="+gate, func() {})
}

// sessionView is what a server shows of a session. It is zero if the session or the attribute does not exist.
type sessionView struct {
	User  string
	Value int `json:",string"`
}

// read combines the worse parts of both servers' views: a user that either accepts, and the lower value.
func (u *user) read(jar http.CookieJar, attribute string) (sessionView, error) {
	var views [2]sessionView
	for server := range views {
		status, body, err := u.pair.send(jar, server, http.MethodGet, "/app?name="+attribute, "")
		if status == http.StatusNotFound && u.loggedOut {
			continue
		}
		if status != http.StatusOK || json.Unmarshal(body, &views[server]) != nil {
			return sessionView{}, fmt.Errorf("GET /app: status %d, error %v: %s", status, err, body)
		}
	}
	return sessionView{cmp.Or(views[0].User, views[1].User), min(views[0].Value, views[1].Value)}, nil
}

// inspect compares the session with what the application has acknowledged. It can be repeated after an error.
func (u *user) inspect() error {
	u.lost = 0
	for attribute, want := range u.increments {
		got, err := u.read(u.oldCookie, attribute)
		if err != nil {
			return err
		}
		if got.User == "" { // if oldCookie never worked, every logout would seem to hold
			return errors.New("the cookie of the login does not work")
		}
		u.lost += max(0, want-got.Value) // a failed request may have been applied too
	}
	if !u.loggedOut {
		return nil
	}
	old, oldErr := u.read(u.oldCookie, "x")
	current, err := u.read(u.browser, "x")
	u.oldCookieWorks = old.User != ""
	u.browserLoggedIn = current.User != ""
	return errors.Join(oldErr, err)
}

// forEach calls f for all users, a few at a time, and returns the first error.
func forEach(users []*user, f func(*user) error) error {
	var calls errgroup.Group
	calls.SetLimit(10)
	for _, u := range users {
		calls.Go(func() error {
			if err := f(u); err != nil {
				return fmt.Errorf("%s, user %d: %w", u.pair.framework, u.number, err)
			}
			return nil
		})
	}
	return calls.Wait()
}
