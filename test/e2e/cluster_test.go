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
	"klatch/internal/testkit/cmdline"
)

// maxWait bounds every wait. It is generous because test machines may be slow.
const maxWait = 90 * time.Second

var (
	binary   string // the klatch binary
	offset   string // klatch with its clock skewed by TEST_CLOCK_OFFSET
	cbserver string // klatch's own mock Couchbase server
	caves    string // third-party mock Couchbase server

	secretFile string // default cluster secret file

	long        = flag.Bool("long", false, "let the faults of the chaos tests last long")
	soakFor     = flag.Duration("soak", 0, "how long TestSoak lets random faults happen")
	soakSeed    = flag.Uint64("soak-seed", 0, "selects the sequence of faults of TestSoak")
	oldProgram  = flag.String("old", "", "a klatch program of an older release, from which a cluster is upgraded")
	heldRuns    = flag.Int("held-runs", 3, "how many random faults TestChaosHeldIsLinearizable tries")
	heldSeed    = flag.Int("held-seed", 0, "the first seed that it tries")
	onCouchbase = flag.Bool("couchbase", false,
		"run the clusters on the Couchbase-protocol test server instead of SQLite")
)

func TestMain(m *testing.M) {
	flag.Parse()
	for path, name := range map[*string]string{
		&binary: "klatch", &offset: "klatch-clockoffset", &cbserver: "cbserver", &caves: "cavesserver",
	} {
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

// node is a klatch process.
type node struct {
	t                       *testing.T
	name                    string
	api, admin, app, gossip string        // host:port
	proxy                   string        // host:port
	clock                   time.Duration // clock skew; negative if behind
	program                 string        // defaults to the binary under test
	secret                  string        // cluster secret file; defaults to secretFile
	dir                     string        // working directory; defaults to the test's
	restart                 func()        // restarts the node with the same settings
	process                 *exec.Cmd
	log                     string
	output                  *os.File // if set, receives the log instead of the log file
	ended                   chan struct{}
	exit                    error
	expectedToDie           bool
}

// nodes is a cluster of processes that share a store.
type nodes []*node

// startNodes starts n nodes on a shared store and waits until they are ready, have discovered each other and are in
// sync. When the test ends, it drains them and checks that each exits with code 0.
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
		// A slow machine may stall for a second or two.
		return startCouchbase(t).url + "?kv-timeout=10s&durable-timeout=10s"
	}
	return "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
}

// waitWhole waits until all nodes are ready, have discovered each other and are in sync.
func (all nodes) waitWhole() {
	for _, n := range all {
		n.waitReady()
		n.waitMembers(len(all))
		n.waitInSync()
	}
}

// waitThreeVoters waits until embedded storage tolerates the failure of a node.
func (all nodes) waitThreeVoters() {
	testkit.Eventually(all[0].t, maxWait, func() error {
		if _, status, _ := all[0].command("status"); !strings.Contains(status, "any one of them may fail") {
			return fmt.Errorf("status = %s, want three voters", status)
		}
		return nil
	})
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

// newNodes assigns names, addresses and log files to n nodes without starting them.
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
		args = append([]string{"serve", "--proxy", n.proxy}, args[1:]...) // flags may override this address
	}
	args = cmdline.Override(args)
	n.process = exec.Command(cmp.Or(n.program, binary), args...)
	n.process.Env = append(os.Environ(), "KLATCH_SECRET_FILE="+cmp.Or(n.secret, secretFile),
		"KLATCH_STORE_USER=Administrator", "KLATCH_STORE_PASSWORD=password")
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

// kill simulates a crash with SIGKILL.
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

// freezeUnlocked freezes the node while it does not hold the store's file lock, which would block all other nodes. It
// verifies this by writing through probe, another node.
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

// stop drains all nodes concurrently, checks their exit codes, and scans their logs for panics and data races.
func (all nodes) stop() {
	for _, n := range all {
		if !n.expectedToDie {
			_ = n.process.Process.Signal(syscall.SIGTERM) // fails if already exited; the exit code is checked below
			_ = n.process.Process.Signal(syscall.SIGCONT) // a frozen process cannot exit until it is resumed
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
			log, _ := os.ReadFile(n.log) // best effort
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

// waitInSync waits until the node is in sync with all other members. Until then, it revalidates every read against the
// store.
func (n *node) waitInSync() {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		if !strings.Contains(n.metrics(), "\nklatch_bus_in_sync 1\n") {
			return fmt.Errorf("%s is not in sync", n.name)
		}
		return nil
	})
}

// counter sums a metric over all series that have the given labels.
func (n *node) counter(name string, labels ...string) (total int) {
	n.t.Helper()
	for line := range strings.SplitSeq(n.metrics(), "\n") {
		if strings.HasPrefix(line, name+"{") &&
			!slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
			var value float64
			if _, err := fmt.Sscanf(line[strings.LastIndexByte(line, ' ')+1:], "%g", &value); err != nil {
				n.t.Fatalf("%q: %v", line, err)
			}
			total += int(value)
		}
	}
	return total
}

// nearReads returns the node's number of session loads, both cache hits and misses.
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

// reply is a parsed HTTP response.
type reply struct {
	status               int
	node                 string // the serving node
	degraded, retryAfter string
	etag                 string
	after                string // Klatch-After header: the version of a deleted document
	cookie               string // new session cookie from Set-Cookie or Klatch-Set-Cookie, if any
	unconfirmed          []string
	body                 []byte
	session              struct {
		ID         string
		Secret     string // set only on creation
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

// attribute returns an attribute's value as JSON, or its decoded bytes if it is binary.
func (a reply) attribute(name string) string {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(a.session.Attributes, &all) // no attributes yields an empty result
	var opaque struct {
		Base64 []byte `json:"$base64"`
	}
	if json.Unmarshal(all[name], &opaque) == nil && opaque.Base64 != nil {
		return string(opaque.Base64)
	}
	return string(all[name])
}

// request sends an HTTP request and returns the response. Each header has the form "Name: value".
func request(ctx context.Context, method, url, body string, headers ...string) (reply, error) {
	return requestWith(ctx, http.DefaultClient, method, url, body, headers...)
}

func requestWith(ctx context.Context, client *http.Client, method, url, body string, headers ...string) (reply, error) {
	var a reply
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	response, err := client.Do(r)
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
	response.Header["Set-Cookie"] = append(response.Header["Set-Cookie"],
		response.Header.Values("Klatch-Set-Cookie")...)
	for _, cookie := range response.Cookies() {
		if cookie.Name == "klatch" {
			a.cookie = cookie.Value
		}
	}
	for _, form := range []any{&a.session, &a.app, &a.problem} {
		_ = json.Unmarshal(text, form) // the body may have another shape, or not be JSON
	}
	return a, nil
}

// do sends a request to the node's API and fails the test unless the response status is in statuses.
func (n *node) do(method, path, body string, statuses []int, headers ...string) reply {
	n.t.Helper()
	return send(n.t, method, "http://"+n.api+path, body, statuses, headers...)
}

func send(t *testing.T, method, url, body string, statuses []int, headers ...string) reply {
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

func (n *node) create(attributes string) (path string, created reply) {
	n.t.Helper()
	created = n.do(http.MethodPost, "/v1/sessions", `{"attributes":`+attributes+`}`, []int{http.StatusCreated})
	return "/v1/sessions/" + created.session.ID, created
}
