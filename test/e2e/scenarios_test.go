//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

// Two requests on different nodes update different attributes of the same session version. Both updates must survive.
func TestSessionMergeKeepsBothChanges(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		a, b := cluster[0], cluster[1]
		path, created := a.create(`{"x":0}`)
		b.do(http.MethodGet, path, "", ok)

		cookie := "Cookie: klatch=" + created.session.Secret + "~" + created.session.Version + ".n1"
		var writers sync.WaitGroup
		for i, n := range []*node{a, b} {
			writers.Go(func() {
				// The application sleeps for a second between load and save, so both requests load the session before
				// either saves it.
				url := fmt.Sprintf("http://%s/app?name=%s&value=%d&sleep=%d",
					n.App, []string{"a", "b"}[i], i+1, 1000+10*i)
				got, err := request(t.Context(), http.MethodPut, url, "", cookie)
				if err != nil || got.status != http.StatusOK {
					t.Errorf("saving on %s: %+v, %v", n.Name, got, err)
				}
			})
		}
		writers.Wait()
		for _, n := range cluster {
			got := n.do(http.MethodGet, path+"?consistency=latest", "", ok)
			if got.attribute("a") != "1" || got.attribute("b") != "2" || got.attribute("x") != "0" {
				t.Errorf("%s has %s, want both changes", n.Name, got.session.Attributes)
			}
		}
	})
}

func TestSessionConditionRejectsSecondWriter(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		a, b := cluster[0], cluster[1]
		path, created := a.create(`{"x":0}`)
		b.do(http.MethodGet, path, "", ok)

		first := a.do(http.MethodPatch, path, `{"a":1}`, ok, "If-Match: "+created.etag)
		time.Sleep(10 * time.Millisecond)
		second := b.do(http.MethodPatch, path, `{"b":2}`, []int{http.StatusPreconditionFailed},
			"If-Match: "+created.etag)
		if second.problem.CurrentVersion != first.session.Version {
			t.Errorf("the conflict names version %q, the session has %q",
				second.problem.CurrentVersion, first.session.Version)
		}
		for _, n := range cluster {
			got := n.do(http.MethodGet, path+"?consistency=latest", "", ok)
			if string(got.session.Attributes) != `{"a":1,"x":0}` {
				t.Errorf("%s has %s", n.Name, got.session.Attributes)
			}
		}
	})
}

func TestSessionStrictModeRejectsConflictingWrite(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 2, store, "--session.conflict", "strict", "--session.turns", "off")
		_, created := cluster[0].create(`{"x":0}`)
		cookie := "Cookie: klatch=" + created.session.Secret
		var conflicts, saved atomic.Int64
		var writers sync.WaitGroup
		for i, n := range cluster {
			writers.Go(func() {
				url := fmt.Sprintf("http://%s/app?name=x&value=%d&sleep=%d", n.App, i+1, 1000+10*i)
				got, err := request(t.Context(), http.MethodPut, url, "", cookie)
				switch {
				case err == nil && got.status == http.StatusOK:
					saved.Add(1)
				case err == nil && got.status == http.StatusConflict && got.problem.CurrentVersion != "":
					conflicts.Add(1)
				default:
					t.Errorf("saving on %s: %+v, %v", n.Name, got, err)
				}
			})
		}
		writers.Wait()
		if saved.Load() != 1 || conflicts.Load() != 1 {
			t.Errorf("got %d saved and %d conflicts, want 1 of each", saved.Load(), conflicts.Load())
		}
	})
}

// Six clients increment a counter 200 times through three nodes, using conditional writes instead of locks. No
// increment may be lost.
func TestSessionConditionalIncrementsAllCount(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		const increments = 200
		cluster := startNodesOn(t, 3, store)
		path, _ := cluster[0].create(`{"n":0}`)
		var todo, conflicts atomic.Int64
		todo.Store(increments)
		var writers sync.WaitGroup
		for i := range 6 {
			writers.Go(func() {
				for todo.Add(-1) >= 0 {
					for {
						n := cluster[i%3]
						read, err := request(t.Context(), http.MethodGet, "http://"+n.API+path, "")
						if err != nil || read.status != http.StatusOK {
							t.Errorf("reading: %+v, %v", read, err)
							return
						}
						count, _ := strconv.Atoi(read.attribute("n"))
						write, err := request(t.Context(), http.MethodPatch, "http://"+n.API+path,
							fmt.Sprintf(`{"n":%d}`, count+1), "If-Match: "+read.etag)
						if err == nil && write.status == http.StatusOK {
							break
						}
						if err != nil || write.status != http.StatusPreconditionFailed {
							t.Errorf("writing: %+v, %v", write, err)
							return
						}
						conflicts.Add(1)
					}
				}
			})
		}
		writers.Wait()
		for _, n := range cluster {
			got := n.do(http.MethodGet, path+"?consistency=latest", "", ok)
			if got.attribute("n") != strconv.Itoa(increments) {
				t.Errorf("%s has the wrong count %s", n.Name, got.attribute("n"))
			}
		}
		t.Logf("%d increments met %d conflicts", increments, conflicts.Load())
	})
}

// Node B deletes a session after a slow request on node A has loaded it. The request's write must be rejected, or it
// would resurrect the session.
func TestSessionLogoutWinsOverSlowSave(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		a, b := cluster[0], cluster[1]
		path, created := a.create(`{"x":0}`)
		cookie := "Cookie: klatch=" + created.session.Secret + "~" + created.session.Version + ".n1"

		loads := a.nearReads()
		slow := make(chan reply, 1)
		go func() {
			got, err := request(t.Context(), http.MethodPut, "http://"+a.App+"/app?name=x&value=1&sleep=2000",
				"", cookie)
			if err != nil {
				t.Error(err)
			}
			slow <- got
		}()
		testcluster.Eventually(t, func() error {
			if a.nearReads() == loads {
				return errors.New("the slow request has not loaded its session")
			}
			return nil
		})
		b.deleteEverywhere(path)
		got := <-slow
		if got.status != http.StatusNotFound || got.problem.Type != "urn:klatch:error:session-gone" ||
			got.cookie != "" {
			t.Errorf("the slow save got %+v, want a refusal", got)
		}
		for _, n := range cluster {
			for _, level := range []string{"local", "session", "latest"} {
				n.do(http.MethodGet, path+"?consistency="+level, "", notFound)
			}
		}
	})
}

// failedRequest describes a failed request. servedBy names the node that returned the error, or is empty if none
// responded.
type failedRequest struct {
	at       time.Time
	servedBy string
	what     string
}

// One node is killed under load. Only requests to that node may fail, and the survivors must have every acknowledged
// write.
func TestSessionWritesSurviveKillUnderLoad(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		const clients = 24
		cluster := startNodesOn(t, 3, store)
		balancer := startHAProxy(t, cluster)

		type client struct {
			id       string
			cookie   string
			acked    int
			failures []failedRequest
			requests int
		}
		all := make([]client, clients)
		for i := range all {
			_, created := cluster[i%3].create(`{"n":0}`)
			all[i] = client{id: created.session.ID, cookie: created.session.Secret + "~" + created.session.Version}
		}
		stop := startLoad(t, loadgen.Workload{Clients: clients, Do: func(i, _ int) {
			c := &all[i]
			c.requests++
			url := fmt.Sprintf("http://%s/app?name=n&value=%d", balancer.nonsticky, c.requests)
			got, err := request(t.Context(), http.MethodPut, url, "", "Cookie: klatch="+c.cookie)
			if err != nil || got.status != http.StatusOK {
				what := fmt.Sprintf("%d %s %v", got.status, got.problem.Type, err)
				c.failures = append(c.failures, failedRequest{time.Now(), got.node, what})
				return
			}
			c.acked = c.requests
			c.cookie = got.cookie
		}})
		time.Sleep(2 * time.Second)
		killed := time.Now()
		cluster[1].Kill()
		time.Sleep(4 * time.Second)
		stop()

		failures, requests := 0, 0
		for _, c := range all {
			requests += c.requests
			failures += len(c.failures)
			for _, f := range c.failures {
				// HAProxy may keep routing to the killed node until it detects the crash.
				const noticing = 2 * time.Second
				if after := f.at.Sub(killed); after < 0 || after > noticing {
					t.Errorf("a request failed %s after the kill: %s", after, f.what)
				}
				if f.servedBy != "" {
					t.Errorf("live node %s returned an error: %s", f.servedBy, f.what)
				}
			}
			for _, n := range []*node{cluster[0], cluster[2]} {
				got := n.do(http.MethodGet, "/v1/sessions/"+c.id+"?consistency=latest", "", ok)
				if have, _ := strconv.Atoi(got.attribute("n")); have < c.acked {
					t.Errorf("%s has %d, but %d was acknowledged", n.Name, have, c.acked)
				}
			}
		}
		t.Logf("%d requests, %d failed with the node that was killed", requests, failures)
	})
}

// After clients have updated one session through all nodes, the nodes must converge on the same version.
func TestSessionsConvergeAfterLoad(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		path, _ := cluster[0].create(`{}`)
		var writers sync.WaitGroup
		for i := range 9 {
			writers.Go(func() {
				for j := range 30 {
					body := fmt.Sprintf(`{"w%d":%d}`, i, j)
					got, err := request(t.Context(), http.MethodPatch, "http://"+cluster[(i+j)%3].API+path, body)
					if err != nil || got.status != http.StatusOK {
						t.Errorf("PATCH = %+v, %v; want 200", got, err)
					}
				}
			})
		}
		writers.Wait()
		truth := cluster[0].do(http.MethodGet, path+"?consistency=latest", "", ok)
		var attributes map[string]int
		if err := json.Unmarshal(truth.session.Attributes, &attributes); err != nil || len(attributes) != 9 {
			t.Fatalf("attributes = %s, %v; want 9", truth.session.Attributes, err)
		}
		for name, value := range attributes {
			if value != 29 {
				t.Errorf("session %s ended with the wrong value %d", name, value)
			}
		}
		for _, n := range cluster {
			testcluster.Eventually(t, func() error {
				got := n.do(http.MethodGet, path+"?consistency=local", "", ok)
				if got.session.Version != truth.session.Version {
					return fmt.Errorf("%s still has version %s, the store has %s",
						n.Name, got.session.Version, truth.session.Version)
				}
				return nil
			})
		}
	})
}
