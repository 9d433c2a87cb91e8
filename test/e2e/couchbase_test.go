//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit/payload"
	"klatch/internal/testkit/testcluster"
)

// readiness returns the status and Klatch-Degraded header of /readyz, or status 0 if the node does not respond.
func (n *node) readiness() (status int, degraded string) {
	n.t.Helper()
	response, err := http.Get("http://" + n.API + "/readyz")
	if err != nil {
		return 0, ""
	}
	response.Body.Close()
	return response.StatusCode, response.Header.Get("Klatch-Degraded")
}

func (n *node) waitReadiness(status int, degraded string) {
	n.t.Helper()
	testcluster.Eventually(n.t, func() error {
		if s, d := n.readiness(); s != status || d != degraded {
			return fmt.Errorf("/readyz of %s = %d, degraded %q; want %d, %q", n.Name, s, d, status, degraded)
		}
		return nil
	})
}

func TestStartWithoutStoreBecomesReadyWhenItAppears(t *testing.T) {
	t.Parallel()
	server := testcluster.StartCouchbase(t)
	server.Control("stop")
	cluster := launchNodes(t, 3, server.URL)
	for _, n := range cluster {
		n.waitReadiness(http.StatusServiceUnavailable, "store")
	}
	unknown := "/v1/sessions/" + strings.Repeat("a", 27)
	cluster[0].do(http.MethodGet, unknown, "", []int{http.StatusServiceUnavailable})
	cluster[0].do(http.MethodPost, "/v1/sessions", "{}", []int{http.StatusServiceUnavailable})

	appeared := time.Now()
	server.Control("start")
	for _, n := range cluster {
		n.waitReadiness(http.StatusOK, "")
		t.Logf("%s was ready %s after the store had appeared", n.Name, time.Since(appeared))
	}
	for _, n := range cluster {
		n.WaitMembers(3)
	}
	cluster[0].do(http.MethodGet, unknown, "", notFound)
}

func TestStoreOutageServesCachedSessionsAndLosesNothing(t *testing.T) {
	t.Parallel()
	for _, way := range []struct{ lose, back string }{{"freeze", "thaw"}, {"stop", "start"}} {
		t.Run(way.lose, func(t *testing.T) {
			t.Parallel()
			server := testcluster.StartCouchbase(t)
			cluster := launchNodes(t, 3, server.URL)
			for _, n := range cluster {
				n.WaitReady()
				n.WaitMembers(3)
			}
			a, b := cluster[0], cluster[1]
			path, created := a.create(`{"x":1}`)
			cold, _ := b.create(tooLargeToReplicate)
			server.Control(way.lose)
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
			server.Control(way.back)
			a.waitReadiness(http.StatusOK, "")
			t.Logf("it was noticed %s after the store was back", time.Since(back))
			for _, n := range []*node{b, cluster[2], a} { // every node must be able to write again
				testcluster.Eventually(t, func() error {
					got, err := request(t.Context(), http.MethodPatch, "http://"+n.API+cold, `{"y":2}`)
					if err != nil || got.status != http.StatusOK {
						return fmt.Errorf("%+v, %v", got, err)
					}
					return nil
				})
				t.Logf("the first save on %s went through %s after the store was back", n.Name, time.Since(back))
			}
		})
	}
}

// The store delays every write by 5 s. Requests must fail fast, and succeed again once the store recovers.
func TestSlowStoreDoesNotBlockRequests(t *testing.T) {
	t.Parallel()
	server := testcluster.StartCouchbase(t)
	cluster := launchNodes(t, 1, server.URL)
	a := cluster[0]
	a.WaitReady()
	path, _ := a.create(`{"x":0}`)
	server.Control("delay-writes 5s")
	slow := time.Now()
	testcluster.Eventually(t, func() error {
		got, err := request(t.Context(), http.MethodGet, "http://"+a.Admin+"/readyz", "")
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
			got, err := request(t.Context(), http.MethodPatch, "http://"+a.API+path, `{"x":1}`)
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
	server.Control("delay-writes 0s")
	testcluster.Eventually(t, func() error {
		got, err := request(t.Context(), http.MethodPatch, "http://"+a.API+path, `{"x":2}`)
		if err != nil || got.status != http.StatusOK {
			return fmt.Errorf("%+v, %v", got, err)
		}
		return nil
	})
	t.Logf("the first change went through %s after the store was fast again", time.Since(fast))
}

// When a node has a session's current version cached, a read costs no store operations and an update costs one write.
func TestStoreOperationsPerRequest(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 2, store)
		a, b := cluster[0], cluster[1]
		path, _ := a.create(`{"x":0}`)
		a.expectOperations("a warm read", 20, 0, 0, func(int) { a.do(http.MethodGet, path, "", ok) })
		a.expectOperations("a warm change", 20, 0, 1, func(i int) {
			a.do(http.MethodPatch, path, fmt.Sprintf(`{"x":%d}`, i+1), ok)
		})
		cold, _ := a.create(tooLargeToReplicate)
		b.expectOperations("a cold read", 1, 1, 0, func(int) { b.do(http.MethodGet, cold, "", ok) })

		// A read may overtake the replica, or the stream may not be open yet.
		testcluster.Eventually(t, func() error {
			path, _ = a.create(`{"x":0}`)
			time.Sleep(50 * time.Millisecond)
			before, _ := cluster.operations()
			b.do(http.MethodPatch, path, `{"x":1}`, ok)
			if after, _ := cluster.operations(); after != before {
				return fmt.Errorf("a change on another node made %d store reads, want 0", after-before)
			}
			return nil
		})
	})
}

// tooLargeToReplicate holds the attributes of a session that other nodes have to read from the store.
var tooLargeToReplicate = fmt.Sprintf(`{"y":1,"padding":%s}`, payload.Random(1, 25<<10))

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
	server := testcluster.StartCouchbase(t)
	cluster := launchNodes(t, 2, server.URL, "--session.idle", "10s")
	for _, n := range cluster {
		n.WaitReady()
		n.WaitMembers(2)
		n.WaitInSync()
	}
	a := cluster[0]
	path, _ := a.create(`{"x":1}`)
	created := time.Now()
	server.Control("stop")
	a.waitReadiness(http.StatusOK, "store")
	// The last-access time is persisted only after a tenth of the idle timeout, here one second.
	testcluster.Eventually(t, func() error {
		if left := time.Second + 100*time.Millisecond - time.Since(created); left > 0 {
			return fmt.Errorf("%s until an access is due", left)
		}
		return nil
	})
	a.do(http.MethodGet, path, "", ok)

	for _, n := range cluster {
		n.Signal(syscall.SIGTERM)
	}
	for _, n := range cluster {
		err := n.Wait()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
			t.Errorf("%s exited with %v, want exit code 1", n.Name, err)
		}
		log := n.Log()
		if want := "delete the record of node " + n.Name + " from the store"; !strings.Contains(log, want) {
			t.Errorf("the log of %s does not contain %q:\n%s", n.Name, want, log)
		}
		if unrecorded := strings.Contains(log, "1 sessions may expire early"); unrecorded != (n == a) {
			t.Errorf("%s says that an access is not recorded: %v; only %s had one:\n%s",
				n.Name, unrecorded, a.Name, log)
		}
	}
}
