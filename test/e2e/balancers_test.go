//go:build e2e

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

func TestBalancers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"haproxy", "nginx", "caddy", "apache"} {
		t.Run(name, func(t *testing.T) { testBalancer(t, name) })
	}
}

// testBalancer tests a load balancer with its configuration in deploy.
func testBalancer(t *testing.T, name string) {
	t.Run("sticky", func(t *testing.T) { testKilledNode(t, name, "sticky") })
	t.Run("non-sticky", func(t *testing.T) { testKilledNode(t, name, "non-sticky") })
	t.Run("refused", func(t *testing.T) { testRefusedConnections(t, name) })
	t.Run("requests", func(t *testing.T) { testPassedRequests(t, name) })
	if name != "nginx" && name != "envoy" { // they cannot tell a draining server from an unready one
		t.Run("fallback", func(t *testing.T) { testFallback(t, name) })
	}
}

// balancedUser is a client of the test application with a cookie jar.
type balancedUser struct {
	client    http.Client
	url       string
	requestID string // of the last request
}

// errNoResponse means that the load balancer got no response from the server that it had chosen. It then responds with
// 502, or closes the client's connection.
var errNoResponse = errors.New("the server did not respond")

// do sends a request and returns the name of the node that served it. It fails if the session was lost.
func (u *balancedUser) do(method string) (node string, err error) {
	r, err := http.NewRequest(method, u.url+"/app", nil)
	if err != nil {
		return "", err
	}
	u.requestID = rand.Text()
	r.Header.Set("Request-Id", u.requestID)
	response, err := u.client.Do(r)
	if errors.Is(err, io.EOF) {
		return "", fmt.Errorf("%w: %w", errNoResponse, err)
	}
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusBadGateway {
		return "", fmt.Errorf("%w: %s: %s", errNoResponse, method, response.Status)
	}
	if response.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s: %s", method, response.Status)
	}
	var reply struct{ Node string }
	err = json.NewDecoder(response.Body).Decode(&reply)
	return reply.Node, err
}

// startRecorder starts a proxy for the node's application, which adds the ID of each request to ids.
func startRecorder(t *testing.T, n *node, ids *sync.Map) *httptest.Server {
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		ids.Store(r.In.Header.Get("Request-Id"), true)
		r.Out.URL.Scheme = "http"
		r.Out.URL.Host = n.App
	}})
	t.Cleanup(proxy.Close)
	return proxy
}

// testKilledNode kills a node while users update their sessions. A write may fail only if the load balancer sent it to
// that node before it noticed the death. That is a write in flight, or a user's next one, which may get a pooled
// connection that the load balancer has not yet seen close.
func testKilledNode(t *testing.T, name, mode string) {
	cluster := startNodes(t, 3, "--session.mode", mode)
	victim := cluster[0]
	var reachedSurvivor sync.Map
	servers := []string{victim.App}
	for _, survivor := range cluster[1:] {
		servers = append(servers, startRecorder(t, survivor, &reachedSurvivor).Listener.Addr().String())
	}
	url := testcluster.StartBalancer(t, name, servers, "JSESSIONID", "klatch")[mode]
	users := make([]balancedUser, 12)
	for i := range users {
		users[i] = newUserOn(t, cluster[i%len(cluster)], url)
	}
	checkStickiness(t, users, mode)

	var answered, failed atomic.Int64
	var dying, dead atomic.Bool
	late := make([]int, len(users)) // requests of each user that began after the kill
	stop := startLoad(t, loadgen.Workload{Clients: len(users), Do: func(i, _ int) {
		defer answered.Add(1)
		if dead.Load() {
			late[i]++
		}
		_, err := users[i].do(http.MethodPut)
		if err == nil {
			return
		}
		failed.Add(1)
		switch _, healthy := reachedSurvivor.Load(users[i].requestID); {
		case healthy || !dying.Load():
			t.Errorf("a request to a healthy node failed: %v", err)
		case late[i] > 1 || !errors.Is(err, errNoResponse):
			t.Errorf("a user's request number %d after the kill failed: %v", late[i], err)
		}
	}})
	waitForRequests := func() {
		want := answered.Load() + 500
		testcluster.Eventually(t, func() error {
			if got := answered.Load(); got < want {
				return fmt.Errorf("%d of %d requests completed", got, want)
			}
			return nil
		})
	}
	waitForRequests()
	dying.Store(true)
	victim.Kill()
	dead.Store(true)
	waitForRequests()
	stop()
	checkStickiness(t, users, mode)
	t.Logf("%d of %d requests failed", failed.Load(), answered.Load())
}

// testRefusedConnections closes the port of a server to which the load balancer has no connection. No write can have
// been sent there, so none may fail, even before the next health check.
func testRefusedConnections(t *testing.T, name string) {
	cluster := startNodes(t, 3, "--session.mode", "sticky")
	victim := startRecorder(t, cluster[0], &sync.Map{})
	victim.Config.SetKeepAlivesEnabled(false)
	servers := []string{victim.Listener.Addr().String(), cluster[1].App, cluster[2].App}
	var users []balancedUser
	for _, url := range testcluster.StartBalancer(t, name, servers, "JSESSIONID", "klatch") {
		for range 6 {
			users = append(users, newUserOn(t, cluster[0], url))
		}
	}
	victim.Close()
	loadgen.Workload{Clients: len(users), Requests: 3, Do: func(i, _ int) {
		if _, err := users[i].do(http.MethodPut); err != nil {
			t.Errorf("a write failed instead of going to another server: %v", err)
		}
	}}.Run(t.Context())
}

// newUserOn starts sessions through the load balancer at url until one is served by the given node.
func newUserOn(t *testing.T, n *node, url string) (user balancedUser) {
	t.Helper()
	testkit.WaitFor(t, maxWait, "a new session on "+n.Name, func() bool {
		jar, _ := cookiejar.New(nil) // never fails
		user = balancedUser{client: http.Client{Jar: jar, Timeout: maxWait}, url: url}
		servedBy, err := user.do(http.MethodPost)
		check(t, err)
		return servedBy == n.Name
	})
	return user
}

// checkStickiness checks that each user still has a session and is served by one node in sticky mode, or by several
// otherwise.
func checkStickiness(t *testing.T, users []balancedUser, mode string) {
	t.Helper()
	for _, user := range users {
		served := map[string]int{}
		for range 25 {
			node, err := user.do(http.MethodPut)
			if err != nil {
				t.Fatal(err)
			}
			served[node]++
		}
		if (len(served) == 1) != (mode == "sticky") {
			t.Errorf("the requests of one user went to %v", served)
		}
	}
}

// testPassedRequests checks that forged headers, purge requests and duplicate POSTs never reach the servers.
func testPassedRequests(t *testing.T, name string) {
	var posts atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			posts.Add(1)
			panic(http.ErrAbortHandler) // drop the connection, like a crash
		}
		_ = r.Header.Write(w)
	}))
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	spoofed, err := os.ReadFile("testdata/spoofed-headers.txt")
	if err != nil {
		t.Fatal(err)
	}
	var forged []string
	for header := range strings.FieldsSeq(string(spoofed) + "X-Forwarded-For X-Forwarded-Host X-Forwarded-Proto") {
		forged = append(forged, header+": evil")
	}
	for _, url := range testcluster.StartBalancer(t, name, []string{address, address, address}) {
		got := string(send(t, http.MethodGet, url, "", ok, forged...).body)
		if strings.Contains(got, "evil") || !strings.Contains(got, "X-Forwarded-For: 127.0.0.1\r\n") ||
			!strings.Contains(got, "X-Forwarded-Proto: http\r\n") {
			t.Errorf("the server received:\n%s", got)
		}
		for _, method := range []string{"PURGE", "SOFTPURGE", "PURGEKEYS", "PURGETAGS", "BAN", "EXPLAIN"} {
			send(t, method, url, "", []int{http.StatusMethodNotAllowed, http.StatusNotFound})
		}
		_, _ = request(t.Context(), http.MethodPost, url, "") // the balancer returns an error or drops the connection
		if got := posts.Swap(0); got != 1 {
			t.Errorf("the servers received one POST %d times", got)
		}
	}
}
