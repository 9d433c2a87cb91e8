//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// names is a DNS server for a single host name. Tests update its addresses with set, as Docker does when containers
// start and stop.
type names struct {
	address string // IP:port

	mu    sync.Mutex // guards known
	known []string   // IPv4 addresses
}

func startNames(t *testing.T) *names {
	t.Helper()
	n := &names{address: testkit.ReserveAddress(t)}
	socket, err := net.ListenPacket("udp", n.address)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		buffer := make([]byte, 4096)
		for {
			size, from, err := socket.ReadFrom(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if reply := n.reply(buffer[:size]); reply != nil {
				_, _ = socket.WriteTo(reply, from)
			}
		}
	}()
	t.Cleanup(func() {
		_ = socket.Close()
		<-done
	})
	return n
}

// set replaces the host's addresses.
func (n *names) set(addresses ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.known = addresses
}

func (n *names) reply(query []byte) []byte {
	var message dnsmessage.Message
	if message.Unpack(query) != nil || len(message.Questions) != 1 {
		return nil
	}
	question := message.Questions[0]
	message.Response, message.Additionals = true, nil
	n.mu.Lock()
	defer n.mu.Unlock()
	if question.Type == dnsmessage.TypeA {
		for _, address := range n.known {
			message.Answers = append(message.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET, TTL: 1},
				Body:   &dnsmessage.AResource{A: [4]byte(net.ParseIP(address).To4())},
			})
		}
	}
	packed, err := message.Pack()
	if err != nil {
		return nil
	}
	return packed
}

// The Compose file gives HAProxy one DNS name for all nodes. HAProxy must pick up a new node when it appears in DNS,
// and must not drop requests when a node stops.
func TestHAProxyFollowsTheNodesBehindADNSName(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" { // A records have no port, so each node needs its own IP address
		testkit.Unavailable(t, "only Linux has several loopback addresses by default")
	}
	_, port, _ := net.SplitHostPort(testkit.ReserveAddress(t))
	host := func(i int) string { return fmt.Sprintf("127.0.0.%d", i+1) } // on Linux, all of 127.0.0.0/8 is loopback
	cluster, store := newNodes(t, 3), testcluster.SQLite(t)
	start := func(i int) {
		n := cluster[i-1]
		n.App = net.JoinHostPort(host(i), port)
		n.startOn(store, "--drain-grace", "2s")
		n.WaitReady()
	}
	start(1)
	start(2)
	dns := startNames(t)
	dns.set(host(1), host(2))
	balancer := runHAProxy(t, "DNS="+dns.address, "NODES=nodes.test:"+port)

	servedBy := func() []string {
		var served []string
		for range 12 {
			a := send(t, http.MethodPost, "http://"+balancer.nonsticky+"/app", "", []int{http.StatusCreated})
			if !slices.Contains(served, a.app.Node) {
				served = append(served, a.app.Node)
			}
		}
		slices.Sort(served)
		return served
	}
	eventuallyServedBy := func(want ...string) {
		t.Helper()
		testcluster.Eventually(t, func() error {
			if got := servedBy(); !slices.Equal(got, want) {
				return fmt.Errorf("served by %v, want %v", got, want)
			}
			return nil
		})
	}
	eventuallyServedBy("n1", "n2")

	start(3)
	dns.set(host(1), host(2), host(3))
	eventuallyServedBy("n1", "n2", "n3")

	created := send(t, http.MethodPost, "http://"+balancer.sticky+"/app", "", []int{http.StatusCreated})
	cookie, owner := created.cookie, created.app.Node
	for range 20 {
		a := send(t, http.MethodPut, "http://"+balancer.sticky+"/app", "", ok, "Cookie: klatch="+cookie)
		if cookie = a.cookie; a.app.Node != owner {
			t.Fatalf("%s owns the session, but %s served the request", owner, a.app.Node)
		}
	}

	// Mimic docker compose stop: send SIGTERM, then remove the address from DNS once the process has exited.
	cluster[0].Signal(syscall.SIGTERM)
	for !cluster[0].Exited() {
		servedBy() // fails the test if a request fails
	}
	dns.set(host(2), host(3))
	eventuallyServedBy("n2", "n3")
}

// restAPI fakes the part of Couchbase's REST API that deploy/couchbase/init.sh uses.
type restAPI struct {
	enterprise bool

	mu       sync.Mutex // guards the fields below
	admin    [2]string  // admin user and password; empty until /clusterInit
	users    map[string]url.Values
	made     map[string]url.Values
	refusals int // number of writes to reject with 503, like a busy server
	changes  []string
	dataPort int
	dataLag  int // logins until the data service accepts the latest user; 0 once it has
}

// serveData fakes the data service for one connection.
func (s *restAPI) serveData(conn net.Conn) {
	const headerBytes, saslAuth, quit, authError = 24, 0x21, 0x07, 0x20
	defer conn.Close()
	status := byte(authError)
	for {
		header := make([]byte, headerBytes)
		if _, err := io.ReadFull(conn, header); err != nil || header[1] == quit {
			return
		}
		body := make([]byte, header[11]) // the low byte of the length
		if _, err := io.ReadFull(conn, body); err != nil {
			return
		}
		if header[1] == saslAuth && s.acceptsLogin(string(body)) {
			status = 0
		}
		response := [headerBytes]byte{0: 0x81, 1: header[1], 7: status}
		_, _ = conn.Write(response[:]) // the next read fails too
	}
}

func (s *restAPI) acceptsLogin(message string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if message != "PLAIN\x00klatch\x00"+s.users["klatch"].Get("password") {
		return false
	}
	s.dataLag = max(s.dataLag-1, 0)
	return s.dataLag == 0
}

func (s *restAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = r.ParseForm()
	user, password, _ := r.BasicAuth()
	form, path := r.PostForm, strings.TrimSuffix(r.URL.Path, "/")
	reply := func(status int, body any) {
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}
	if path == "/pools" {
		reply(200, map[string]any{"isEnterprise": s.enterprise, "pools": []string{}})
		return
	}
	if path == "/whoami" {
		if known, ok := s.users[user]; !ok || known.Get("password") != password {
			reply(401, "")
			return
		}
		reply(200, map[string]string{"id": user})
		return
	}
	if s.admin != [2]string{} && s.admin != [2]string{user, password} {
		reply(401, "")
		return
	}
	if r.Method != http.MethodGet {
		if s.refusals > 0 {
			s.refusals--
			reply(503, "busy")
			return
		}
		s.changes = append(s.changes, r.Method+" "+path)
	}
	node := map[string]any{"status": "healthy", "ports": map[string]int{"direct": s.dataPort}}
	healthy := map[string]any{"nodes": []any{node}}
	switch {
	case r.Method == http.MethodPost && path == "/clusterInit":
		s.admin = [2]string{form.Get("username"), form.Get("password")}
		s.made[path] = form
		reply(200, map[string]string{})
	case s.admin == [2]string{}:
		reply(404, "unknown pool")
	case r.Method == http.MethodGet && path == "/pools/default":
		reply(200, healthy)
	case r.Method == http.MethodGet && s.made[path] != nil:
		reply(200, healthy)
	case r.Method == http.MethodGet:
		reply(404, "Requested resource not found.")
	case r.Method == http.MethodPut && strings.HasPrefix(path, "/settings/rbac/users/local/"):
		s.users[filepath.Base(path)] = form
		s.dataLag = 2
		reply(200, "")
	case r.Method == http.MethodPost:
		name := path + "/" + form.Get("name")
		if s.made[name] != nil {
			reply(400, map[string]any{"errors": map[string]string{"_": fmt.Sprintf("%q already exists",
				form.Get("name"))}})
			return
		}
		s.made[name] = form
		reply(202, "")
	default:
		reply(405, "")
	}
}

// runInit runs deploy/couchbase/init.sh against server and returns its output. It fails the test if the script prints a
// password or leaves temporary files behind.
func runInit(t *testing.T, server *restAPI, adminPassword, storePassword string) (string, error) {
	t.Helper()
	data, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer data.Close()
	server.dataPort = data.Addr().(*net.TCPAddr).Port
	serving.Go(func() {
		for conn, err := data.Accept(); err == nil; conn, err = data.Accept() {
			server.serveData(conn)
		}
	})
	listener := httptest.NewServer(server)
	defer listener.Close()
	dir := t.TempDir()
	for name, text := range map[string]string{"admin": adminPassword, "store": storePassword} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	script := exec.CommandContext(ctx, "sh", "../../deploy/couchbase/init.sh")
	script.Env = append(os.Environ(), "COUCHBASE_URL="+listener.URL, "PATIENCE=20", "TMPDIR="+dir,
		"ADMIN_PASSWORD_FILE="+filepath.Join(dir, "admin"), "STORE_PASSWORD_FILE="+filepath.Join(dir, "store"))
	var out bytes.Buffer
	script.Stdout, script.Stderr = &out, &out
	err = script.Run()
	left, _ := filepath.Glob(filepath.Join(dir, "tmp*"))
	if len(left) > 0 {
		t.Errorf("the script left the files %v", left)
	}
	if s := out.String(); strings.Contains(s, adminPassword) || strings.Contains(s, storePassword) {
		t.Errorf("the output shows a password: %s", s)
	}
	return out.String(), err
}

func TestCouchbaseInitIsIdempotent(t *testing.T) {
	t.Parallel()
	const adminPassword, storePassword = `quotes" and \ and +&=%`, `s p a c e s '"\+&=%`
	for edition, roles := range map[string]string{
		"community":  "bucket_full_access[klatch]",
		"enterprise": "data_reader[klatch:klatch:records],data_writer[klatch:klatch:records]",
	} {
		t.Run(edition, func(t *testing.T) {
			server := &restAPI{
				enterprise: edition == "enterprise", users: map[string]url.Values{}, made: map[string]url.Values{},
				refusals: 2,
			}
			if out, err := runInit(t, server, adminPassword, storePassword); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if server.dataLag > 0 {
				t.Error("the script ended before the data service accepted the user")
			}
			const bucket = "/pools/default/buckets/klatch"
			for _, path := range []string{
				"/clusterInit", bucket, bucket + "/scopes/klatch", bucket + "/scopes/klatch/collections/records",
			} {
				if server.made[path] == nil {
					t.Errorf("%s was not created", path)
				}
			}
			if got := server.made["/clusterInit"].Get("services"); got != "kv" {
				t.Errorf("got the services %q", got)
			}
			if got := server.users["klatch"]; got.Get("roles") != roles || got.Get("password") != storePassword {
				t.Errorf("got the user %v, want the roles %s", got, roles)
			}

			server.changes = nil
			if out, err := runInit(t, server, adminPassword, "rotated"); err != nil {
				t.Fatalf("the second run failed: %v\n%s", err, out)
			}
			if slices.Contains(server.changes, "POST /clusterInit") ||
				slices.Contains(server.changes, "POST /pools/default/buckets") {
				t.Errorf("the second run changed %v, want nothing", server.changes)
			}
			if got := server.users["klatch"].Get("password"); got != "rotated" {
				t.Errorf("the password is still %q after the rotation", got)
			}

			out, err := runInit(t, server, "another", storePassword)
			if err == nil || !strings.Contains(out, "refuses the password") {
				t.Errorf("with another administrator's password: %v\n%s", err, out)
			}
		})
	}
}

// In a container, health checks and other klatch commands inherit the node's environment but have no shell, so they
// must honor variables such as KLATCH_TOKEN_FILE.
func TestCLIUsesSettingsOfLocalNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	tokens, token := filepath.Join(dir, "tokens"), filepath.Join(dir, "token")
	_, printed, _ := klatch(t, dir, nil, "token", "new", "ops", "--scope", "read", "--append-to", tokens, "-o", "json")
	var made struct{ Secret string }
	err := errors.Join(json.Unmarshal([]byte(printed), &made), os.WriteFile(token, []byte(made.Secret+"\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	n := launchNodes(t, 1, "memory:", "--api-tokens", tokens)[0]
	n.WaitReady()
	admin := "http://" + n.Admin
	if code, out, stderr := klatch(t, dir, nil, "health", "--admin", admin); code != 0 ||
		!strings.Contains(out, "n1 is ready") {
		t.Errorf("health exits with %d: %s%s", code, out, stderr)
	}
	if code, _, _ := klatch(t, dir, nil, "status", "--admin", admin); code != 1 {
		t.Errorf("status without the token exits with %d", code)
	}
	if code, _, stderr := klatch(t, dir, []string{"KLATCH_TOKEN_FILE=" + token}, "status",
		"--admin", admin); code != 0 {
		t.Errorf("status with the token exits with %d: %s", code, stderr)
	}
	if code, _, stderr := klatch(t, dir, []string{"KLATCH_TOKEN_FILE=" + token}, "drain",
		"--admin", admin); code != 1 || !strings.Contains(stderr, "lacks the scope admin") {
		t.Errorf("drain with a token that may only read exits with %d: %s", code, stderr)
	}
	n.Kill()
	code, _, stderr := klatch(t, dir, nil, "health", "--admin", admin)
	if code != 1 || !strings.Contains(stderr, "no node is listening") {
		t.Errorf("health of a dead node exits with %d: %s", code, stderr)
	}
}
