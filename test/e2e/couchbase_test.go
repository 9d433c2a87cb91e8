//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// couchbase is a mock Couchbase server. Tests inject faults with command.
type couchbase struct {
	t     *testing.T
	url   string // value for --store
	admin string // control URL used by command
}

func startCouchbase(t *testing.T) *couchbase {
	t.Helper()
	port := func() string { return strings.TrimPrefix(testkit.ReserveAddress(t), "127.0.0.1:") }
	process := exec.Command(cbserver, "-kv", port(), "-mgmt", port(), "-admin", port())
	out, err := process.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = process.Process.Signal(syscall.SIGTERM)
		_ = process.Wait() // the exit code does not matter
	})
	lines := bufio.NewReader(out)
	url, err := lines.ReadString('\n')
	if err != nil {
		t.Fatalf("cbserver says %q: %v", url, err)
	}
	admin, err := lines.ReadString('\n')
	if err != nil {
		t.Fatalf("cbserver says %q: %v", admin, err)
	}
	return &couchbase{t: t, url: strings.TrimSpace(url), admin: strings.TrimSpace(strings.TrimPrefix(admin, "admin "))}
}

// command sends a control command, such as freeze or stop, to the server.
func (c *couchbase) command(text string) {
	c.t.Helper()
	response, err := http.Post(c.admin, "text/plain", strings.NewReader(text))
	if err != nil {
		c.t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("cbserver: %s: %s", text, response.Status)
	}
}

// This test uses a third-party mock server, to catch protocol misunderstandings that klatch shares with its own mock.
func TestCouchbaseCavesServesLoadWithoutErrors(t *testing.T) {
	t.Parallel()
	server := exec.Command(caves)
	input, err := server.StdinPipe() // the server exits when its standard input is closed
	if err != nil {
		t.Fatal(err)
	}
	out, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		_ = server.Wait() // the exit code does not matter
	})
	url, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	cluster := launchNodes(t, 3, strings.TrimSpace(url)+"?kv-timeout=5s")
	for _, n := range cluster {
		n.waitReady()
		n.waitMembers(3)
	}
	balancer := startHAProxy(t, cluster)
	for _, address := range []string{balancer.sticky, balancer.nonsticky} {
		runLoad(t, address, "-t", "4", "-ct", "2", "-ci", "20", "-a", "20", "-s", "100", "-ts", "5")
	}
}

// readiness returns the status and Klatch-Degraded header of /readyz, or status 0 if the node does not respond.
func (n *node) readiness() (status int, degraded string) {
	n.t.Helper()
	response, err := http.Get("http://" + n.api + "/readyz")
	if err != nil {
		return 0, ""
	}
	response.Body.Close()
	return response.StatusCode, response.Header.Get("Klatch-Degraded")
}

func (n *node) waitReadiness(status int, degraded string) {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		if s, d := n.readiness(); s != status || d != degraded {
			return fmt.Errorf("/readyz of %s = %d, degraded %q; want %d, %q", n.name, s, d, status, degraded)
		}
		return nil
	})
}

func TestStartWithoutStoreBecomesReadyWhenItAppears(t *testing.T) {
	t.Parallel()
	server := startCouchbase(t)
	server.command("stop")
	cluster := launchNodes(t, 3, server.url)
	for _, n := range cluster {
		n.waitReadiness(http.StatusServiceUnavailable, "store")
	}
	unknown := "/v1/sessions/" + strings.Repeat("a", 27)
	cluster[0].do(http.MethodGet, unknown, "", []int{http.StatusServiceUnavailable})
	cluster[0].do(http.MethodPost, "/v1/sessions", "{}", []int{http.StatusServiceUnavailable})

	appeared := time.Now()
	server.command("start")
	for _, n := range cluster {
		n.waitReadiness(http.StatusOK, "")
		t.Logf("%s was ready %s after the store had appeared", n.name, time.Since(appeared))
	}
	for _, n := range cluster {
		n.waitMembers(3)
	}
	cluster[0].do(http.MethodGet, unknown, "", notFound)
}

func TestStoreOutageServesCachedSessionsAndLosesNothing(t *testing.T) {
	t.Parallel()
	for _, way := range []struct{ lose, back string }{{"freeze", "thaw"}, {"stop", "start"}} {
		t.Run(way.lose, func(t *testing.T) {
			t.Parallel()
			server := startCouchbase(t)
			cluster := launchNodes(t, 3, server.url)
			for _, n := range cluster {
				n.waitReady()
				n.waitMembers(3)
			}
			a, b := cluster[0], cluster[1]
			path, created := a.create(`{"x":1}`)
			cold, _ := b.create(tooLargeToReplicate)
			server.command(way.lose)
			lost := time.Now()

			a.waitReadiness(http.StatusOK, "store")
			t.Logf("the loss was noticed after %s", time.Since(lost))
			warm := a.do(http.MethodGet, path, "", ok)
			if warm.degraded != "store" || warm.session.Version != created.session.Version {
				t.Errorf("a read from memory got %+v", warm)
			}
			for _, c := range []struct{ method, path, body string }{
				{http.MethodGet, cold, ""},
				{http.MethodGet, "/v1/sessions/" + strings.Repeat("a", 27), ""},
				{http.MethodGet, path + "?consistency=latest", ""},
				{http.MethodPatch, path, `{"x":2}`},
				{http.MethodPost, "/v1/sessions", `{}`},
				{http.MethodDelete, path, ""},
			} {
				begin := time.Now()
				got := a.do(c.method, c.path, c.body, []int{http.StatusServiceUnavailable})
				if got.retryAfter == "" {
					t.Errorf("%s %s: no Retry-After", c.method, c.path)
				}
				t.Logf("%s %.20s… was refused after %s", c.method, c.path, time.Since(begin).Round(time.Millisecond))
			}

			back := time.Now()
			server.command(way.back)
			a.waitReadiness(http.StatusOK, "")
			t.Logf("it was noticed %s after the store was back", time.Since(back))
			for _, n := range []*node{b, cluster[2], a} { // every node must be able to write again
				testkit.Eventually(t, maxWait, func() error {
					got, err := request(t.Context(), http.MethodPatch, "http://"+n.api+cold, `{"y":2}`)
					if err != nil || got.status != http.StatusOK {
						return fmt.Errorf("%+v, %v", got, err)
					}
					return nil
				})
				t.Logf("the first save on %s went through %s after the store was back", n.name, time.Since(back))
			}
		})
	}
}

// The store delays every write by 5 s. Requests must fail fast, and succeed again once the store recovers.
func TestSlowStoreDoesNotBlockRequests(t *testing.T) {
	t.Parallel()
	server := startCouchbase(t)
	cluster := launchNodes(t, 1, server.url)
	a := cluster[0]
	a.waitReady()
	path, _ := a.create(`{"x":0}`)
	server.command("fault none 100 5s 0s")
	slow := time.Now()
	testkit.Eventually(t, maxWait, func() error {
		got, err := request(t.Context(), http.MethodGet, "http://"+a.admin+"/readyz", "")
		if err != nil || !strings.Contains(string(got.body), "store-read-only") {
			return fmt.Errorf("%s, %v", got.body, err)
		}
		return nil
	})
	t.Logf("it was noticed after %s", time.Since(slow))

	begin := time.Now()
	var clients sync.WaitGroup
	for range 200 {
		clients.Go(func() {
			got, err := request(t.Context(), http.MethodPatch, "http://"+a.api+path, `{"x":1}`)
			if err != nil || got.status != http.StatusServiceUnavailable || got.retryAfter == "" {
				t.Errorf("%+v, %v; want 503 with Retry-After", got, err)
			}
		})
	}
	clients.Wait()
	took := time.Since(begin)
	t.Logf("200 changes at once were refused within %s", took)
	if took >= 5*time.Second {
		t.Error("requests have waited for the store")
	}
	a.do(http.MethodGet, path+"?consistency=latest", "", ok)

	fast := time.Now()
	server.command("fault none 0")
	testkit.Eventually(t, maxWait, func() error {
		got, err := request(t.Context(), http.MethodPatch, "http://"+a.api+path, `{"x":2}`)
		if err != nil || got.status != http.StatusOK {
			return fmt.Errorf("%+v, %v", got, err)
		}
		return nil
	})
	t.Logf("the first change went through %s after the store was fast again", time.Since(fast))
}

// When a node has a session's current version cached, a read costs no store operations and an update costs one write.
func TestStoreOperationsPerRequest(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 2)
	a, b := cluster[0], cluster[1]
	path, _ := a.create(`{"x":0}`)
	a.expectOperations("a warm read", 20, 0, 0, func(int) { a.do(http.MethodGet, path, "", ok) })
	a.expectOperations("a warm change", 20, 0, 1, func(i int) {
		a.do(http.MethodPatch, path, fmt.Sprintf(`{"x":%d}`, i+1), ok)
	})
	cold, _ := a.create(tooLargeToReplicate)
	b.expectOperations("a cold read", 1, 1, 0, func(int) { b.do(http.MethodGet, cold, "", ok) })

	testkit.Eventually(t, maxWait, func() error { // a read may overtake the replica, or the stream may not be open yet
		path, _ = a.create(`{"x":0}`)
		time.Sleep(50 * time.Millisecond)
		before, _ := cluster.operations()
		b.do(http.MethodPatch, path, `{"x":1}`, ok)
		if after, _ := cluster.operations(); after != before {
			return fmt.Errorf("a change on another node made %d store reads, want 0", after-before)
		}
		return nil
	})
}

// tooLargeToReplicate holds the attributes of a session that other nodes have to read from the store.
var tooLargeToReplicate = fmt.Sprintf(`{"y":1,"padding":%q}`, strings.Repeat("x", 20<<10))

// expectOperations calls do repeatedly and checks the number of store reads and writes per call. It counts only session
// operations, which excludes health probes.
func (n *node) expectOperations(what string, times, reads, writes int, do func(i int)) {
	n.t.Helper()
	count := func(verb string) int {
		return n.counter("klatch_store_operations_total", `kind="session"`, `verb="`+verb+`"`)
	}
	gets, puts := count("get"), count("put")
	for i := range times {
		do(i)
	}
	if gets, puts = count("get")-gets, count("put")-puts; gets != reads*times || puts != writes*times {
		n.t.Errorf("%s, %d times: %d reads and %d writes of the store, want %d and %d",
			what, times, gets, puts, reads*times, writes*times)
	}
}

func TestShutdownWithoutStoreReportsUnsavedWrites(t *testing.T) {
	t.Parallel()
	server := startCouchbase(t)
	cluster := launchNodes(t, 2, server.url, "--session.idle", "10s")
	for _, n := range cluster {
		n.waitReady()
		n.waitMembers(2)
		n.waitInSync()
	}
	a := cluster[0]
	path, _ := a.create(`{"x":1}`)
	created := time.Now()
	server.command("stop")
	a.waitReadiness(http.StatusOK, "store")
	// The last-access time is persisted only after a tenth of the idle timeout, here one second.
	testkit.Eventually(t, maxWait, func() error {
		if left := time.Second + 100*time.Millisecond - time.Since(created); left > 0 {
			return fmt.Errorf("%s until an access is due", left)
		}
		return nil
	})
	a.do(http.MethodGet, path, "", ok)

	for _, n := range cluster {
		n.expectedToDie = true
		if err := n.process.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range cluster {
		select {
		case <-n.ended:
		case <-time.After(maxWait):
			t.Fatalf("%s did not exit within %s after SIGTERM", n.name, maxWait)
		}
		if n.process.ProcessState.ExitCode() != 1 {
			t.Errorf("%s exited with %v, want exit code 1", n.name, n.process.ProcessState)
		}
		log, err := os.ReadFile(n.log)
		if err != nil {
			t.Fatal(err)
		}
		if want := "delete the record of node " + n.name + " from the store"; !strings.Contains(string(log), want) {
			t.Errorf("the log of %s does not contain %q:\n%s", n.name, want, log)
		}
		if unrecorded := strings.Contains(string(log), "1 sessions may expire early"); unrecorded != (n == a) {
			t.Errorf("%s says that an access is not recorded: %v; only %s had one:\n%s",
				n.name, unrecorded, a.name, log)
		}
	}
}
