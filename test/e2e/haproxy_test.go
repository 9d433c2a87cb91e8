//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/internal/testkit/testcluster"
)

// haproxy describes an HAProxy process in front of a cluster.
type haproxy struct {
	sticky, nonsticky string // host:port
	config            string // config file path; defaults to the shipped one
}

func startHAProxy(t *testing.T, cluster nodes) haproxy {
	t.Helper()
	var servers []string
	for i, n := range cluster {
		servers = append(servers, fmt.Sprintf("NODE%d=%s", i+1, n.App))
	}
	return runHAProxy(t, servers...)
}

// runHAProxy starts HAProxy. env supplies the node addresses, such as NODE1=host:port.
func runHAProxy(t *testing.T, env ...string) haproxy {
	t.Helper()
	balancer := haproxy{sticky: testkit.ReserveAddress(t), nonsticky: testkit.ReserveAddress(t)}
	balancer.run(t, env...)
	return balancer
}

// run starts HAProxy and waits until it forwards requests to a node.
func (balancer haproxy) run(t *testing.T, env ...string) {
	t.Helper()
	env = append(env, "STICKY="+balancer.sticky, "NONSTICKY="+balancer.nonsticky)
	config := cmp.Or(balancer.config, "../../deploy/haproxy/haproxy.cfg")
	startProgram(t, balancer.sticky, env, "haproxy", "-db", "-f", config)
	for _, address := range []string{balancer.sticky, balancer.nonsticky} {
		testcluster.Eventually(t, func() error {
			response, err := http.Get("http://" + address + "/app")
			if err != nil {
				return err
			}
			response.Body.Close()
			// The test application returns 404 for a request without a session.
			if response.StatusCode != http.StatusNotFound {
				return fmt.Errorf("GET /app through HAProxy = %s, want 404", response.Status)
			}
			return nil
		})
	}
}

// loadReport is the output of klatch bench sessions -o json.
type loadReport struct {
	Errors     int
	Operations map[string]struct {
		Count  int
		MeanMs float64 `json:"mean_ms"`
		P99Ms  float64 `json:"p99_ms"`
	}
}

// runLoad runs klatch bench sessions and returns its report. It fails the test if a request fails.
func runLoad(t *testing.T, address string, options ...string) (report loadReport) {
	t.Helper()
	args := append([]string{"bench", "sessions", "-b", "http://" + address, "-o", "json"}, options...)
	code, stdout, stderr := klatch(t, "", nil, args...)
	if err := json.Unmarshal([]byte(stdout), &report); err != nil || code != 0 || report.Errors != 0 {
		t.Errorf("load through %s: exit code %d, %v\n%s%s", address, code, err, stdout, stderr)
	}
	return report
}

// classicLoad holds the load generator flags for the acceptance test: 16 threads, two concurrent requests per session,
// 20 attributes of 100 bytes, and 5 ms of think time.
var classicLoad = []string{"-t", "16", "-ct", "2", "-i", "5", "-ci", "20", "-a", "20", "-s", "100", "-ts", "5"}

func TestHAProxyServesLoadWithoutErrors(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		balancer := startHAProxy(t, cluster)
		sticky := runLoad(t, balancer.sticky, classicLoad...)
		nonsticky := runLoad(t, balancer.nonsticky, classicLoad...)
		for _, operation := range []string{"REFRESH", "UPDATE"} {
			s, n := sticky.Operations[operation], nonsticky.Operations[operation]
			if s.Count == 0 || n.Count == 0 {
				t.Errorf("%s: no operations", operation)
				continue
			}
			t.Logf("%s: sticky mean %.2f ms p99 %.2f ms, non-sticky mean %.2f ms p99 %.2f ms, ratio of means %.2f",
				operation, s.MeanMs, s.P99Ms, n.MeanMs, n.P99Ms, n.MeanMs/s.MeanMs)
		}
	})
}

func TestHAProxyStickySessionFailsOver(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 3)
	balancer := startHAProxy(t, cluster)
	url := "http://" + balancer.sticky + "/app"

	created := send(t, http.MethodPost, url, "", []int{http.StatusCreated})
	cookie, owner := created.cookie, created.app.Node
	update := func() reply {
		t.Helper()
		a := send(t, http.MethodPut, url, "", ok, "Cookie: klatch="+cookie)
		cookie = a.cookie
		return a
	}
	for range 20 {
		if a := update(); a.app.Node != owner {
			t.Fatalf("%s owns the session, but %s served the request", owner, a.app.Node)
		}
	}
	for _, n := range cluster {
		if n.Name == owner {
			n.Kill()
		}
	}
	var heir string
	testcluster.Eventually(t, func() error { // requests may fail until HAProxy detects the crash
		a, err := request(t.Context(), http.MethodPut, url, "", "Cookie: klatch="+cookie)
		if err != nil || a.status != http.StatusOK {
			return fmt.Errorf("after the kill: %+v, %v", a, err)
		}
		heir, cookie = a.app.Node, a.cookie
		return nil
	})
	for range 20 {
		if a := update(); a.app.Node != heir {
			t.Fatalf("%s owns the session now, but %s served the request", heir, a.app.Node)
		}
	}
}

// startPlainServers starts three servers that know nothing of klatch, and returns HAProxy's variables for them. They
// respond with their number and the cookies that they got.
func startPlainServers(t *testing.T, readyz func(number int, w http.ResponseWriter)) (env []string) {
	for number := 1; number <= 3; number++ {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/readyz":
				readyz(number, w)
			case "/app":
				http.NotFound(w, r)
			default:
				fmt.Fprint(w, number, r.Header.Get("Cookie"))
			}
		}))
		t.Cleanup(server.Close)
		env = append(env, fmt.Sprintf("NODE%d=%s", number, server.Listener.Addr()))
	}
	return env
}

// distinctPages sends requests for each of HAProxy's backends, and returns the distinct responses in order.
func distinctPages(t *testing.T, client *http.Client, address string) []string {
	t.Helper()
	var pages []string
	for _, path := range slices.Repeat([]string{"/", "/logout", "/v1/events"}, 6) {
		response, err := client.Get("http://" + address + path)
		check(t, err)
		page, err := io.ReadAll(response.Body)
		response.Body.Close()
		check(t, err)
		pages = append(pages, string(page))
	}
	slices.Sort(pages)
	return slices.Compact(pages)
}

func TestHAProxyBalancesAnyApplication(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		readyz [3]int
		cookie int // the server whose /readyz starts a session
		want   []string
	}{
		"ready":                   {[3]int{200, 200, 200}, 0, []string{"1", "2", "3"}},
		"failed to deploy":        {[3]int{200, 404, 200}, 0, []string{"1", "3"}},
		"without readyz":          {[3]int{404, 404, 503}, 0, []string{"1", "2"}},
		"404 page with a session": {[3]int{404, 404, 404}, 1, []string{"2", "3"}},
	} {
		t.Run(name, func(t *testing.T) {
			balancer := runHAProxy(t, startPlainServers(t, func(number int, w http.ResponseWriter) {
				if number == test.cookie {
					w.Header().Set("Set-Cookie", "JSESSIONID=1")
				}
				w.WriteHeader(test.readyz[number-1])
			})...)
			jar, _ := cookiejar.New(nil) // never fails
			client := &http.Client{Jar: jar, Timeout: maxWait}
			testcluster.Eventually(t, func() error { // servers count as up until their first check
				sticky := distinctPages(t, client, balancer.sticky)
				nonsticky := distinctPages(t, client, balancer.nonsticky)
				if len(sticky) != 1 || !slices.Contains(test.want, sticky[0]) || !slices.Equal(nonsticky, test.want) {
					return fmt.Errorf("sticky %q, non-sticky %q; want one and all of %q", sticky, nonsticky, test.want)
				}
				return nil
			})
		})
	}
}

func TestHAProxyServesTLSWithASecureCookie(t *testing.T) {
	t.Parallel()
	ca, cert := testcert.New(t), filepath.Join(t.TempDir(), "site.pem")
	ca.Issue(t, cert, cert+".key", time.Now().Add(time.Hour), "shop", "shop.example")
	sticky, nonsticky := testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	env := startPlainServers(t, func(int, http.ResponseWriter) {})
	env = append(env, "STICKY="+sticky, "NONSTICKY="+nonsticky, "TLS_CERT="+cert)
	startProgram(t, nonsticky, env, "haproxy", "-db", "-f", "../../deploy/haproxy/haproxy.cfg")

	root, err := os.ReadFile(ca.File)
	check(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "shop.example"}
	config.RootCAs.AppendCertsFromPEM(root)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: maxWait}
	for address, want := range map[string]int{sticky: 1, nonsticky: 0} {
		response, err := client.Get("https://" + address)
		check(t, err)
		response.Body.Close()
		cookies := response.Cookies()
		if response.StatusCode != http.StatusOK || len(cookies) != want || want > 0 && !cookies[0].Secure {
			t.Errorf("GET %s = %s with %v, want 200 with %d Secure cookies", address, response.Status, cookies, want)
		}
	}
}

// No request may fail while a node drains under load. The node first reports not ready, so HAProxy routes new requests
// elsewhere, and HAProxy retries refused connections on another node.
func TestHAProxyDrainFailsNoRequest(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store, "--drain-grace", "2s")
		balancer := startHAProxy(t, cluster)
		stop := time.AfterFunc(time.Second, func() {
			cluster[2].Signal(syscall.SIGTERM)
		})
		defer stop.Stop()
		runLoad(t, balancer.nonsticky, "-t", "8", "-ct", "2", "-i", "10", "-ci", "20", "-ts", "20")
		if err := cluster[2].Wait(); err != nil {
			t.Errorf("the drained node exited with %v", err)
		}
	})
}

// TestHAProxyStripsSpoofedHeaders sends headers that only a proxy or operator may set, such as X-Forwarded-For. HAProxy
// must strip them, because the caching proxy trusts it and would forward them to the origin.
func TestHAProxyStripsSpoofedHeaders(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/seen" {
			http.NotFound(w, r)
			return
		}
		seen <- r.Header
	}))
	t.Cleanup(origin.Close)
	node := startNodes(t, 1, "--origin", origin.URL, "--trusted-proxies", "127.0.0.1")[0]
	balancer := runHAProxy(t, "NODE1="+node.Proxy, "NODE2="+node.Proxy, "NODE3="+node.Proxy)

	forged := []string{
		"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Prefix", "X_Forwarded_For",
		"Forwarded", "X-Real-IP", "True-Client-IP", "CF-Connecting-IP",
		"X-Client-IP", "X-Cluster-Client-IP", "Proxy", "Client-Cert", "X-Original-URL", "X-Rewrite-URL",
		"Klatch-Read-Only", "Klatch-Tenant", "Klatch_Session",
		"Remote-User", "X_Remote_User", "Client-IP", "Fastly-Client-IP", "X-Azure-ClientIP", "X-Client-Cert",
		"SSL-Client-Verify", "X-SSL-Client-S-DN",
		"X-Envoy-External-Address", "Forwarded-Host", "X-Forward-Proto", "X-Forwarded", "X-Scheme", "X-Script-Name",
	}
	for _, address := range []string{balancer.sticky, balancer.nonsticky} {
		var headers []string
		for _, name := range forged {
			headers = append(headers, name+": evil")
		}
		send(t, http.MethodGet, "http://"+address+"/seen", "", ok, headers...)
		header := <-seen
		for name, values := range header {
			if strings.Contains(strings.Join(values, " "), "evil") {
				t.Errorf("the origin received the header %s: %q", name, values)
			}
		}
		if !strings.HasPrefix(header.Get("X-Forwarded-For"), "127.0.0.1") ||
			header.Get("X-Forwarded-Host") != address || header.Get("X-Forwarded-Proto") != "http" {
			t.Errorf("the origin did not receive the address of the client: %v", header)
		}
		for _, method := range []string{"PURGE", "EXPLAIN", "TRACE"} {
			send(t, method, "http://"+address+"/seen", "", []int{http.StatusMethodNotAllowed})
		}
	}

	slow, err := net.Dial("tcp", balancer.nonsticky)
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	_ = slow.SetReadDeadline(time.Now().Add(maxWait))
	if _, err := io.WriteString(slow, "GET /seen HTTP/1.1\r\nHost: a"); err != nil {
		t.Fatal(err)
	}
	if response, err := http.ReadResponse(bufio.NewReader(slow), nil); err != nil ||
		response.StatusCode != http.StatusRequestTimeout {
		t.Errorf("after a header that does not end: got %v, %v", response, err)
	}
}

// TestHAProxyKeepsIdleWebSocketOpen checks that HAProxy's timeouts do not close an idle WebSocket. For speed, it
// shortens the shipped 60-second timeouts to one second.
func TestHAProxyKeepsIdleWebSocketOpen(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			http.NotFound(w, r)
			return
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
		_, _ = io.Copy(conn, buffered) // echoes all bytes until the client closes the connection
	}))
	t.Cleanup(origin.Close)
	node := startNodes(t, 1, "--origin", origin.URL)[0]
	shipped, err := os.ReadFile("../../deploy/haproxy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	balancer := haproxy{sticky: testkit.ReserveAddress(t), nonsticky: testkit.ReserveAddress(t),
		config: filepath.Join(t.TempDir(), "haproxy.cfg")}
	if err := os.WriteFile(balancer.config, bytes.ReplaceAll(shipped, []byte(" 60s"), []byte(" 1s")),
		0o600); err != nil {
		t.Fatal(err)
	}
	balancer.run(t, "NODE1="+node.Proxy, "NODE2="+node.Proxy, "NODE3="+node.Proxy)

	conn, err := net.Dial("tcp", balancer.nonsticky)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(maxWait))
	_, _ = io.WriteString(conn, "GET /chat HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	reader := bufio.NewReader(conn)
	if response, err := http.ReadResponse(reader, nil); err != nil ||
		response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("no tunnel: %v, %v", response, err)
	}
	time.Sleep(3 * time.Second) // longer than the timeouts
	_, _ = io.WriteString(conn, "x")
	if echo, err := reader.ReadByte(); echo != 'x' || err != nil {
		t.Errorf("echo after idling = %q, %v; want x", echo, err)
	}
}

// TestHAProxyKeepsLogoutsApart fills all connections to the servers with one kind of request. The other must pass.
func TestHAProxyKeepsLogoutsApart(t *testing.T) {
	const connections = 3 * 32
	for flood, others := range map[string][]string{
		"/page": {
			"POST /shop/logout", "GET /accounts/logout/", "DELETE /users/sign_out", "GET /LogOff.do",
			"POST /logout-everywhere", "POST /logout_others", "POST /auth/logoutAll",
			"DELETE /v1/session", "DELETE /v1/sessions/1", "DELETE /v1/users/ann/sessions",
		},
		"/logout": {"GET /", "GET /blog/outlook", "GET /log-output", "GET /v1/session", "DELETE /v1/documents/1"},
	} {
		t.Run(flood[1:], func(t *testing.T) {
			var held atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/app":
					http.NotFound(w, r)
				case flood:
					held.Add(1)
					<-t.Context().Done()
				}
			}))
			t.Cleanup(server.Close)
			address := server.Listener.Addr().String()
			balancer := runHAProxy(t, "NODE1="+address, "NODE2="+address, "NODE3="+address, "NODE_MAXCONN=32")
			send := func(request string) *bufio.Reader {
				conn, err := net.Dial("tcp", balancer.nonsticky)
				check(t, err)
				t.Cleanup(func() { conn.Close() })
				fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: example.com\r\n\r\n", request)
				return bufio.NewReader(conn)
			}
			for range 2 * connections {
				send("GET " + flood)
			}
			testkit.WaitFor(t, maxWait, "the flood to arrive", func() bool { return held.Load() >= connections })
			for _, request := range others {
				if got, err := send(request).ReadString('\n'); got != "HTTP/1.1 200 OK\r\n" {
					t.Fatalf("%s = %q, %v, want 200", request, got, err)
				}
			}
			if got := held.Load(); got != connections {
				t.Errorf("the servers got %d requests of the flood, want %d", got, connections)
			}
		})
	}
}
