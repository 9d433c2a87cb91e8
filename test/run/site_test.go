//go:build e2e && linux

package run

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

// site is a network with a database, and the hosts that its load balancer uses.
type site struct {
	t        testing.TB
	bridge   *netns.Bridge
	env      []string // of every container; no variable names a peer
	loopback []string // addresses that each host relays to the test's own network
	created  int      // hosts

	mu      sync.Mutex // guards serving
	serving []*host
}

func newSite(t testing.TB) *site {
	root := testcluster.Root(t)
	return &site{t: t, bridge: netns.NewBridge(t), env: []string{
		"PATH=" + filepath.Join(root, "bin/python/bin") + ":" + os.Getenv("PATH"),
		"PYTHONPATH=" + filepath.Join(root, "clients/python") + ":" + filepath.Join(root, "test/applications/django"),
		"PYTHONDONTWRITEBYTECODE=1", "KLATCH_SECRET=" + secret.New().Encode(),
	}}
}

// relay makes a server of the test's own network reachable at an address in a namespace.
func (s *site) relay(in *netns.Namespace, at, network, server string) {
	var listener net.Listener
	check(s.t, in.Do(func() (err error) {
		listener, err = net.Listen("tcp", at)
		return err
	}))
	dial := func() (net.Conn, error) { return net.Dial(network, server) }
	testkit.Relay(s.t, listener, dial, func() time.Duration { return 0 })
}

// databaseURL returns a URL as a hosting platform sets it for Django.
func (s *site) databaseURL(database string) string {
	return fmt.Sprintf("postgres://%s:p%%40ss@%s:5432/%s?conn_max_age=600",
		pgtest.Guest, s.bridge.Address(netns.BridgeHost), database)
}

func (s *site) usePostgres() *pgtest.Server {
	pgtest.Require(s.t)
	server, err := pgtest.Start()
	check(s.t, err)
	s.t.Cleanup(server.Close)
	for _, statement := range []string{"CREATE ROLE %s LOGIN PASSWORD 'p@ss'", "CREATE DATABASE shop OWNER %s"} {
		_, err := server.Exec("postgres", fmt.Sprintf(statement, pgtest.Guest))
		check(s.t, err)
	}
	direct, err := url.Parse(server.URL("shop"))
	check(s.t, err)
	socket := direct.Query().Get("host") + "/.s.PGSQL.5432"
	s.relay(s.bridge.Namespace, s.bridge.Address(netns.BridgeHost)+":5432", "unix", socket)
	s.env = append(s.env, "DATABASE_URL="+s.databaseURL("shop"), "KLATCH_STORE="+s.databaseURL("shop"))
	return server
}

// useCouchbase starts the simulated server. Its cluster map has loopback addresses, so the hosts relay those too.
func (s *site) useCouchbase() {
	server := testcluster.StartCouchbase(s.t)
	onBridge := strings.NewReplacer("127.0.0.1", s.bridge.Address(netns.BridgeHost))
	for _, address := range server.Addresses {
		s.relay(s.bridge.Namespace, onBridge.Replace(address), "tcp", address)
	}
	s.loopback = server.Addresses
	s.env = slices.Concat(s.env, testcluster.CouchbaseEnv(), []string{"KLATCH_STORE=" + onBridge.Replace(server.URL)})
}

// host is a machine with at most one container of the application.
type host struct {
	*site
	name, address string
	namespace     *netns.Namespace
	env           []string
	container     *testcluster.Process
	requests      sync.WaitGroup // in flight
}

func (s *site) newHost(env ...string) *host {
	s.created++
	h := &host{site: s, name: fmt.Sprint("h", s.created), address: s.bridge.Address(s.created) + ":8080"}
	h.env = slices.Concat(s.env, []string{"TMPDIR=" + s.t.TempDir(), "HOME=" + s.t.TempDir()}, env)
	h.namespace = s.bridge.Attach(s.t, h.name)
	h.namespace.SetAddress(s.t, s.bridge.Address(s.created))
	for _, address := range s.loopback {
		s.relay(h.namespace, address, "tcp", address)
	}
	return h
}

// klatch starts the program as the first process of a container. So all that it starts die with it.
func (h *host) klatch(args ...string) *testcluster.Process {
	cmd := exec.Command(testcluster.Binary(h.t, "klatch"), args...)
	cmd.Dir, cmd.Env = h.t.TempDir(), h.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	return testcluster.StartWith(h.t, cmd, testcluster.Options{Name: h.name, Namespace: h.namespace})
}

// output runs the program to its end, which must be a success.
func (h *host) output(args ...string) string {
	h.t.Helper()
	p := h.klatch(args...)
	if err := p.Wait(); err != nil {
		h.t.Fatalf("klatch %s on %s: %v\n%s", args, h.name, err, p.Log())
	}
	return p.Log()
}

func (h *host) start() {
	h.container = h.klatch("run", "--", "gunicorn", "--bind", h.address, "--threads", "8", "deployed:wsgi")
}

var transport = &http.Transport{DialContext: netns.Dial, DisableKeepAlives: true}

// call sends a request to the application, and decodes the response.
func (h *host) call(jar http.CookieJar, method, path string, result any) error {
	request, err := http.NewRequestWithContext(context.Background(), method, "http://"+h.address+path, nil)
	if err != nil {
		return err
	}
	shop := &url.URL{Scheme: "http", Host: "shop.example"} // a browser sees one site
	for _, cookie := range jar.Cookies(shop) {
		request.AddCookie(cookie)
	}
	response, err := (&http.Client{Transport: transport, Timeout: testcluster.Timeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	jar.SetCookies(shop, response.Cookies())
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s on %s: %s, %v: %.200s", method, path, h.name, response.Status, err, body)
	}
	return json.Unmarshal(body, result)
}

// awaitApplication waits for a page that needs no session, as a platform's health check does.
func (h *host) awaitApplication() {
	h.container.WaitUntil(func() error { return h.call(newJar(), "GET", "/about", new(string)) })
}

// add starts hosts at once, and then gives them requests.
func (s *site) add(count int) (added []*host) {
	for range count {
		added = append(added, s.newHost())
	}
	for _, h := range added {
		h.start()
	}
	for _, h := range added {
		h.awaitApplication()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = append(s.serving, added...)
	return added
}

// withdraw gives hosts no more requests, and waits for those in flight.
func (s *site) withdraw(hosts ...*host) {
	s.mu.Lock()
	s.serving = slices.DeleteFunc(s.serving, func(h *host) bool { return slices.Contains(hosts, h) })
	s.mu.Unlock()
	for _, h := range hosts {
		h.requests.Wait()
	}
}

// remove stops hosts at once. Their nodes must report no loss.
func (s *site) remove(hosts ...*host) {
	s.withdraw(hosts...)
	for _, h := range hosts {
		h.container.Signal(syscall.SIGTERM)
	}
	for _, h := range hosts {
		if err := h.container.Wait(); err != nil || strings.Contains(h.container.Log(), "klatch: stopping") ||
			strings.Contains(h.container.Log(), "are lost") {
			s.t.Errorf("%s has ended with %v, want success and no loss:\n%s", h.name, err, h.container.Log())
		}
	}
}

// pick returns the host for a visitor's nth request. The caller must call requests.Done.
func (s *site) pick(n int) *host {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.serving[n%len(s.serving)]
	h.requests.Add(1)
	return h
}

// awaitMembers waits until a host's node has that many members, and reports nothing wrong.
func (h *host) awaitMembers(want int) {
	h.t.Helper()
	testkit.Eventually(h.t, testcluster.Timeout, func() error {
		var status struct{ Members, Problems []map[string]any }
		text := h.output("status", "-o", "json")
		check(h.t, json.Unmarshal([]byte(text), &status))
		if len(status.Members) != want || len(status.Problems) > 0 {
			time.Sleep(time.Second / 2) // each attempt is a process
			return fmt.Errorf("%s has the status %s, want %d members and no problem", h.name, text, want)
		}
		return nil
	})
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
