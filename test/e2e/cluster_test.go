//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/sys/secret"
	"klatch/internal/testkit"
)

// maxWait is how long a test waits for an event before it fails. The limit is high, because test machines may be slow.
const maxWait = 90 * time.Second

var (
	binary   string // the klatch program
	offset   string // klatch with a wrong clock; the environment variable TEST_CLOCK_OFFSET sets the error
	cbserver string // test server for the Couchbase protocol, written for klatch
	caves    string // test server for the Couchbase protocol, from another project

	secretFile string // file with the cluster secret; tests of the secret use other files

	long        = flag.Bool("long", false, "let the faults of the chaos tests last long")
	soakFor     = flag.Duration("soak", 0, "how long TestSoak lets random faults happen")
	oldProgram  = flag.String("old", "", "a klatch program of an older release, from which a cluster is upgraded")
	heldRuns    = flag.Int("held-runs", 3, "how many random faults TestChaosHeldIsLinearizable tries")
	heldSeed    = flag.Int("held-seed", 0, "the first seed that it tries")
	onCouchbase = flag.Bool("couchbase", false, "run the clusters on the Couchbase-protocol test server instead of SQLite")
)

func TestMain(m *testing.M) {
	flag.Parse()
	for path, name := range map[*string]string{&binary: "klatch", &offset: "klatch-clockoffset", &cbserver: "cbserver", &caves: "cavesserver"} {
		var err error
		if *path, err = filepath.Abs("../../bin/" + name); err == nil {
			_, err = os.Stat(*path)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "run these tests by make e2e, which builds the binaries:", err)
			os.Exit(1)
		}
	}
	dir, err := os.MkdirTemp("", "klatch-e2e-")
	secretFile = filepath.Join(dir, secret.FileName)
	if err == nil {
		_, err = secret.File(secretFile).Make()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// node is one klatch process. The addresses have the form host:port.
type node struct {
	t                       *testing.T
	name                    string
	api, admin, app, gossip string        // host:port
	proxy                   string        // host:port
	clock                   time.Duration // how far the node's clock is ahead; negative if it is behind
	program                 string        // default: the klatch program under test
	secret                  string        // the file with the cluster's secret; default: the file that all nodes of the tests share
	dir                     string        // the working directory; default: that of the test
	restart                 func()        // starts the node again with the same settings
	process                 *exec.Cmd
	log                     string
	output                  *os.File // gets the log in place of the file; nil: the file gets it
	ended                   chan struct{}
	exit                    error
	expectedToDie           bool
}

// nodes is a cluster of processes on one store.
type nodes []*node

// startNodes starts n nodes on one store. It waits until all nodes are ready, know each other and use their near
// caches. At the end of the test, it drains the nodes. Each node must exit with code 0.
func startNodes(t *testing.T, n int, flags ...string) nodes {
	t.Helper()
	all := launchNodes(t, n, newStore(t), flags...)
	all.waitWhole()
	return all
}

// newStore returns the URL of an empty store.
func newStore(t *testing.T) string {
	t.Helper()
	if *onCouchbase {
		return startCouchbase(t).url + "?kv-timeout=10s&durable-timeout=10s" // a slow machine may pause for one or two seconds
	}
	return "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
}

// waitWhole waits until all nodes are ready, know each other and use their near caches.
func (all nodes) waitWhole() {
	for _, n := range all {
		n.waitReady()
		n.waitMembers(len(all))
		n.waitTrusted()
	}
}

// launchNodes starts n nodes without waiting for them.
func launchNodes(t *testing.T, n int, storeURL string, flags ...string) nodes {
	t.Helper()
	all := newNodes(t, n)
	for _, node := range all {
		node.start(all[0].gossip, storeURL, flags...)
	}
	t.Cleanup(all.stop)
	return all
}

// newNodes chooses names, addresses and log files for n nodes. It does not start the nodes.
func newNodes(t *testing.T, n int) (all nodes) {
	t.Helper()
	dir := t.TempDir()
	for i := range n {
		all = append(all, &node{
			t: t, name: fmt.Sprintf("n%d", i+1),
			api: testkit.ReserveAddress(t), admin: testkit.ReserveAddress(t), app: testkit.ReserveAddress(t),
			gossip: testkit.ReserveAddress(t), proxy: testkit.ReserveAddress(t),
			log: filepath.Join(dir, fmt.Sprintf("n%d.log", i+1)),
		})
	}
	return all
}

func (n *node) start(seed, store string, flags ...string) {
	n.t.Helper()
	n.restart = func() { n.start(seed, store, flags...) }
	n.expectedToDie = false
	log, err := os.Create(n.log)
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close()
	args := append([]string{"serve", "--name", n.name, "--http", n.api, "--admin", n.admin, "--app", n.app,
		"--gossip", n.gossip, "--join", seed, "--store", store, "--drain-grace", "100ms"}, flags...)
	if slices.Contains(flags, "--origin") {
		args = append([]string{"serve", "--proxy", n.proxy}, args[1:]...) // an address in flags replaces this one
	}
	n.process = exec.Command(cmp.Or(n.program, binary), args...)
	n.process.Env = append(os.Environ(), "KLATCH_SECRET_FILE="+cmp.Or(n.secret, secretFile), "KLATCH_STORE_USER=Administrator", "KLATCH_STORE_PASSWORD=password")
	if n.clock != 0 {
		n.process = exec.Command(offset, args...)
		n.process.Env = append(os.Environ(), "KLATCH_SECRET_FILE="+secretFile, "TEST_CLOCK_OFFSET="+n.clock.String())
	}
	n.process.Dir = n.dir
	n.process.Stdout, n.process.Stderr = log, log
	if n.output != nil {
		n.process.Stderr = n.output
	}
	if err := n.process.Start(); err != nil {
		n.t.Fatal(err)
	}
	n.ended = make(chan struct{})
	go func() {
		n.exit = n.process.Wait()
		close(n.ended)
	}()
}

// kill ends the process with SIGKILL, like a crash.
func (n *node) kill() {
	n.t.Helper()
	n.expectedToDie = true
	if err := n.process.Process.Kill(); err != nil {
		n.t.Fatal(err)
	}
	<-n.ended
}

func (n *node) freeze() { n.signal(syscall.SIGSTOP) }
func (n *node) thaw()   { n.signal(syscall.SIGCONT) }

func (n *node) signal(signal syscall.Signal) {
	n.t.Helper()
	if err := n.process.Process.Signal(signal); err != nil {
		n.t.Fatal(err)
	}
}

// freezeUnlocked freezes the node at a moment when the node does not lock the store's file. A frozen node with this
// lock would block all other nodes. probe is another node: if it can write to the store, the file is not locked.
func (n *node) freezeUnlocked(probe *node) {
	n.t.Helper()
	for range 20 {
		n.freeze()
		ctx, cancel := context.WithTimeout(n.t.Context(), 3*time.Second)
		got, err := request(ctx, http.MethodPost, "http://"+probe.api+"/v1/sessions", `{}`)
		cancel()
		if err == nil && got.status == http.StatusCreated {
			return
		}
		n.thaw()
		time.Sleep(100 * time.Millisecond)
	}
	n.t.Fatalf("%s held the lock of the store each time", n.name)
}

// stop drains all nodes at the same time. It checks the exit codes, and searches the logs for panics and data races.
func (all nodes) stop() {
	for _, n := range all {
		if !n.expectedToDie {
			_ = n.process.Process.Signal(syscall.SIGTERM) // fails if the process has ended; the loop below checks the exit code
			_ = n.process.Process.Signal(syscall.SIGCONT) // a frozen process must continue before it can exit
		}
	}
	for _, n := range all {
		select {
		case <-n.ended:
		case <-time.After(maxWait):
			_ = n.process.Process.Kill()
			<-n.ended
			n.t.Errorf("%s did not exit within %s after SIGTERM", n.name, maxWait)
		}
		log, err := os.ReadFile(n.log)
		if err != nil {
			n.t.Error(err)
		}
		if n.exit != nil && !n.expectedToDie {
			n.t.Errorf("%s exited with %v", n.name, n.exit)
		}
		if bytes.Contains(log, []byte("panic:")) || bytes.Contains(log, []byte("DATA RACE")) {
			n.t.Errorf("%s logged a panic or a race", n.name)
		}
		if n.t.Failed() {
			n.t.Logf("the end of the log of %s:\n%s", n.name, log[max(0, len(log)-3000):])
		}
	}
}

func (n *node) waitReady() {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		select {
		case <-n.ended:
			log, _ := os.ReadFile(n.log) // if this fails, the message below has no log
			n.t.Fatalf("%s exited: %v\n%s", n.name, n.exit, log)
		default:
		}
		response, err := http.Get("http://" + n.api + "/readyz")
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", n.name, response.Status)
		}
		return nil
	})
}

func (n *node) waitMembers(want int) {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		var cluster struct {
			Members []struct{ Name, State string }
		}
		if err := getJSON("http://"+n.admin+"/v1/cluster", &cluster); err != nil {
			return err
		}
		ready := 0
		for _, m := range cluster.Members {
			if m.State == "ready" {
				ready++
			}
		}
		if ready != want {
			return fmt.Errorf("%s sees %d ready members, want %d: %v", n.name, ready, want, cluster.Members)
		}
		return nil
	})
}

// waitTrusted waits until the node has received messages from all other members. Until then, the node checks each read
// with the store.
func (n *node) waitTrusted() {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		if !strings.Contains(n.metrics(), "\nklatch_bus_in_sync 1\n") {
			return fmt.Errorf("%s has not heard all members", n.name)
		}
		return nil
	})
}

// counter returns the sum of a metric over all label combinations that contain the given labels.
func (n *node) counter(name string, labels ...string) (total int) {
	n.t.Helper()
	for line := range strings.SplitSeq(n.metrics(), "\n") {
		if strings.HasPrefix(line, name+"{") && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
			var value float64
			if _, err := fmt.Sscanf(line[strings.LastIndexByte(line, ' ')+1:], "%g", &value); err != nil {
				n.t.Fatalf("%q: %v", line, err)
			}
			total += int(value)
		}
	}
	return total
}

// nearReads returns how many sessions the node has loaded, from memory or from the store.
func (n *node) nearReads() int {
	n.t.Helper()
	return n.counter("klatch_near_reads_total", "")
}

// metrics returns the output of /metrics.
func (n *node) metrics() string {
	n.t.Helper()
	response, err := http.Get("http://" + n.admin + "/metrics")
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	return string(text)
}

func getJSON(url string, v any) error {
	response, err := http.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(v)
}

// answer is the response to one request.
type answer struct {
	status               int
	node                 string // the node that answered
	degraded, retryAfter string
	etag                 string
	after                string // the header Klatch-After: the version of a deleted document
	cookie               string // the new session cookie, from Set-Cookie or Klatch-Set-Cookie; empty if there is none
	unconfirmed          []string
	body                 []byte
	session              struct {
		ID         string
		Secret     string // only in the response to a create
		Version    string
		Attributes json.RawMessage
	}
	app struct {
		Node, Session, Version string
	}
	problem struct {
		Type, CurrentVersion string
	}
}

// attribute returns the value of an attribute as JSON. If the value is binary, it returns the decoded bytes.
func (a answer) attribute(name string) string {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(a.session.Attributes, &all) // without attributes, the result is empty
	var opaque struct {
		Base64 []byte `json:"$base64"`
	}
	if json.Unmarshal(all[name], &opaque) == nil && opaque.Base64 != nil {
		return string(opaque.Base64)
	}
	return string(all[name])
}

// request sends an HTTP request and returns the response. Each header has the form "Name: value".
func request(ctx context.Context, method, url, body string, headers ...string) (answer, error) {
	var a answer
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return a, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return a, err
	}
	a.body = text
	a.status, a.node, a.etag = response.StatusCode, response.Header.Get("Klatch-Node"), response.Header.Get("ETag")
	a.after = response.Header.Get("Klatch-After")
	a.degraded, a.retryAfter = response.Header.Get("Klatch-Degraded"), response.Header.Get("Retry-After")
	if names := response.Header.Get("Klatch-Unconfirmed"); names != "" {
		a.unconfirmed = strings.Split(names, ", ")
	}
	response.Header["Set-Cookie"] = append(response.Header["Set-Cookie"], response.Header.Values("Klatch-Set-Cookie")...)
	for _, cookie := range response.Cookies() {
		if cookie.Name == "klatch" {
			a.cookie = cookie.Value
		}
	}
	for _, form := range []any{&a.session, &a.app, &a.problem} {
		_ = json.Unmarshal(text, form) // many responses have other fields, or no JSON
	}
	return a, nil
}

// do sends a request to the node's API. It fails the test if the response has a status that is not in statuses.
func (n *node) do(method, path, body string, statuses []int, headers ...string) answer {
	n.t.Helper()
	return send(n.t, method, "http://"+n.api+path, body, statuses, headers...)
}

func send(t *testing.T, method, url, body string, statuses []int, headers ...string) answer {
	t.Helper()
	a, err := request(t.Context(), method, url, body, headers...)
	if err != nil {
		t.Fatal(err)
	}
	for _, status := range statuses {
		if a.status == status {
			return a
		}
	}
	t.Fatalf("%s %s: status %d, want one of %v: %+v", method, url, a.status, statuses, a)
	return a
}

func (n *node) create(attributes string) (path string, created answer) {
	n.t.Helper()
	created = n.do(http.MethodPost, "/v1/sessions", `{"attributes":`+attributes+`}`, []int{http.StatusCreated})
	return "/v1/sessions/" + created.session.ID, created
}
