//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/bench"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// balancerCommands holds the arguments for starting each load balancer in a copy of its deploy directory.
var balancerCommands = map[string][]string{
	"haproxy": {"-db", "-f", "haproxy.cfg"},
	"nginx":   {"-p", ".", "-e", "stderr", "-c", "nginx.conf"},
	"caddy":   {"run"},
	"traefik": {"--configFile", "traefik.yml"},
	"envoy":   {"--disable-hot-restart", "-c", "envoy.yaml"},
}

// nginxMain stands in for /etc/nginx/nginx.conf.
const nginxMain = `daemon off; pid nginx.pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp; ` +
	`fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	include klatch.conf;
}`

func TestBalancers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"haproxy", "nginx", "caddy"} {
		t.Run(name, func(t *testing.T) { testBalancer(t, name) })
	}
}

// testBalancer tests a load balancer with its configuration in deploy.
func testBalancer(t *testing.T, name string) {
	t.Run("sticky", func(t *testing.T) { testKilledNode(t, name, "sticky") })
	t.Run("non-sticky", func(t *testing.T) { testKilledNode(t, name, "non-sticky") })
	t.Run("requests", func(t *testing.T) { testPassedRequests(t, name) })
}

// startBalancer runs a load balancer in front of three servers and returns its URL for each session.mode. Only
// addresses, node names and paths differ from the shipped configuration.
func startBalancer(t *testing.T, name string, servers ...string) map[string]string {
	t.Helper()
	dir, sticky, nonsticky := t.TempDir(), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	port := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
	changes := []string{"8001", port(sticky), "8002", port(nonsticky), "$STICKY", sticky, "$NONSTICKY", nonsticky,
		"/etc/traefik", dir, "localhost:2019", "off"}
	for i, server := range servers {
		web := fmt.Sprint("web", i+1)
		changes = append(changes, web+":8080", server, fmt.Sprint("$NODE", i+1), server,
			web+", port_value: 8080", "127.0.0.1, port_value: "+port(server), web, fmt.Sprint("n", i+1))
	}
	files := map[string]string{"nginx.conf": nginxMain}
	paths, _ := filepath.Glob("../../deploy/" + name + "/*") // Glob fails only for an invalid pattern
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(path)] = strings.NewReplacer(changes...).Replace(string(text))
	}
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	command := exec.Command(name, balancerCommands[name]...)
	command.Dir = dir
	command.Env = []string{"HOME=" + dir}
	process := testcluster.Start(t, command)
	urls := map[string]string{"sticky": "http://" + sticky, "non-sticky": "http://" + nonsticky}
	for _, url := range urls {
		process.WaitUntil(func() error {
			got, err := request(t.Context(), http.MethodGet, url+"/readyz", "")
			if err != nil || got.status != http.StatusOK {
				return fmt.Errorf("%s is not ready: status %d, %v", name, got.status, err)
			}
			return nil
		})
	}
	return urls
}

// balancedUser is a client of the test application with a cookie jar.
type balancedUser struct {
	client http.Client
	url    string
}

// do sends a request and returns the name of the node that served it. It fails if the session was lost.
func (u *balancedUser) do(method string) (node string, err error) {
	r, err := http.NewRequest(method, u.url+"/app", nil)
	if err != nil {
		return "", err
	}
	response, err := u.client.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s: %s", method, response.Status)
	}
	var reply struct{ Node string }
	err = json.NewDecoder(response.Body).Decode(&reply)
	return reply.Node, err
}

// testKilledNode kills a node while users update their sessions. Only requests in flight at that moment may fail,
// and those that HAProxy sends on a pooled connection before it has seen that connection close. It then closes the
// client's connection without a response.
func testKilledNode(t *testing.T, name, mode string) {
	cluster := startNodes(t, 3, "--session.mode", mode)
	url := startBalancer(t, name, cluster[0].App, cluster[1].App, cluster[2].App)[mode]
	users := make([]balancedUser, 12)
	var victim string // the last user's node
	for i := range users {
		jar, _ := cookiejar.New(nil) // never fails
		users[i] = balancedUser{http.Client{Jar: jar, Timeout: maxWait}, url}
		var err error
		if victim, err = users[i].do(http.MethodPost); err != nil {
			t.Fatal(err)
		}
	}
	checkStickiness(t, users, mode)

	var answered, failed atomic.Int64
	var dead atomic.Bool
	late := make([]int, len(users)) // requests of each user that began after the kill
	stop := startLoad(t, bench.Workload{Clients: len(users), Do: func(i, _ int) {
		defer answered.Add(1)
		if dead.Load() {
			late[i]++
		}
		if _, err := users[i].do(http.MethodPut); err != nil {
			failed.Add(1)
			pooled := name == "haproxy" && late[i] == 1 && errors.Is(err, io.EOF)
			if late[i] > 0 && !pooled {
				t.Errorf("a request that began after the kill failed: %v", err)
			}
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
	for _, n := range cluster {
		if n.Name == victim {
			n.Kill()
			dead.Store(true)
		}
	}
	waitForRequests()
	stop()
	checkStickiness(t, users, mode)
	t.Logf("%d of %d requests failed", failed.Load(), answered.Load())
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
	for _, url := range startBalancer(t, name, address, address, address) {
		got := string(send(t, http.MethodGet, url, "", ok, forged...).body)
		if strings.Contains(got, "evil") || !strings.Contains(got, "X-Forwarded-For: 127.0.0.1\r\n") ||
			!strings.Contains(got, "X-Forwarded-Proto: http\r\n") {
			t.Errorf("the server received:\n%s", got)
		}
		for _, method := range []string{"PURGE", "SOFTPURGE", "PURGEKEYS", "PURGETAGS", "BAN"} {
			send(t, method, url, "", []int{http.StatusMethodNotAllowed, http.StatusNotFound})
		}
		_, _ = request(t.Context(), http.MethodPost, url, "") // the balancer returns an error or drops the connection
		if got := posts.Swap(0); got != 1 {
			t.Errorf("the servers received one POST %d times", got)
		}
	}
}
