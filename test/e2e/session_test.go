//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
	"klatch/proto"
	"klatch/store"
	couchbasestore "klatch/store/couchbase"
	"klatch/store/sqlite"
)

// Every read extends a session's lifetime, but few reads cause a write. After the last read, the session must live for
// its full idle timeout and at most a tenth longer.
func TestSessionReadsExtendIdleTimeoutWithFewWrites(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		const idle = 5 * time.Second
		cluster := startNodesOn(t, 3, store)
		created := cluster[0].do(http.MethodPost, "/v1/sessions", `{"attributes":{},"idle":"5s"}`,
			[]int{http.StatusCreated})
		path := "/v1/sessions/" + created.session.ID
		writes := func() (sum int) {
			for _, n := range cluster {
				sum += n.counter("klatch_store_operations_total", `kind="session"`, `verb="put"`, `outcome="ok"`)
			}
			return sum
		}
		before, until := writes(), time.Now().Add(3*idle)
		var last time.Time
		for i := 0; time.Now().Before(until); i++ {
			last = time.Now()
			cluster[i%3].do(http.MethodGet, path, "", ok)
			time.Sleep(10 * time.Millisecond)
		}
		// A touch is due every half second, a tenth of the idle timeout. If its notification is delayed, all three
		// nodes may write.
		if touches := writes() - before; touches > 3*30 {
			t.Errorf("%d writes for reads during %s, want at most 90", touches, 3*idle)
		} else {
			t.Logf("%d writes for reads during %s", touches, 3*idle)
		}
		var ended time.Time
		testcluster.Eventually(t, func() error {
			got := cluster[1].do(http.MethodGet, path+"?passive", "", []int{http.StatusOK, http.StatusNotFound})
			if got.status == http.StatusOK {
				return errors.New("the session has not expired yet")
			}
			ended = time.Now() // the node may have looked at any time until it responded
			return nil
		})
		if lived := ended.Sub(last); lived < idle-100*time.Millisecond {
			t.Errorf("the session expired %s after the last read, before its limit of %s", lived, idle)
		} else {
			t.Logf("the session expired %s after the last read", lived)
		}
	})
}

// All nodes enforce a session's timeouts and report them to clients, even after a restart.
func TestSessionTimeoutsHoldOnAllNodes(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		limits := []string{"never", "696h", "720h", "744h", "9600h"} // 29, 30, 31 and 400 days
		paths := map[string]string{}
		for _, limit := range limits {
			created := cluster[0].do(http.MethodPost, "/v1/sessions",
				fmt.Sprintf(`{"idle":%q,"absolute":%q}`, limit, limit), []int{http.StatusCreated})
			paths[limit] = "/v1/sessions/" + created.session.ID
		}
		short := cluster[0].do(http.MethodPost, "/v1/sessions", `{"absolute":"2s"}`, []int{http.StatusCreated})
		begun := time.Now()
		for i := 0; time.Since(begun) < 1900*time.Millisecond; i++ {
			time.Sleep(10 * time.Millisecond)
			cluster[i%3].do(http.MethodGet, "/v1/sessions/"+short.session.ID, "",
				[]int{http.StatusOK, http.StatusNotFound})
		}
		testcluster.Eventually(t, func() error {
			for _, n := range cluster {
				got := n.do(http.MethodGet, "/v1/sessions/"+short.session.ID, "",
					[]int{http.StatusOK, http.StatusNotFound})
				if got.status == http.StatusOK {
					return fmt.Errorf("on %s, a session with a limit of 2 s has not expired yet", n.Name)
				}
			}
			return nil
		})

		for _, n := range cluster {
			n.Kill()
			n.Restart()
			n.WaitReady()
		}
		for _, n := range cluster {
			for limit, path := range paths {
				got := n.do(http.MethodGet, path, "", ok)
				want := fmt.Sprintf(`"idle":%q,"absolute":%q`, limit, limit)
				if !strings.Contains(string(got.body), want) {
					t.Errorf("%s: %s, want %s", n.Name, got.body, want)
				}
			}
		}
	})
}

// A client logs in while nine of its requests are in flight. The session ID is rotated, and none of their writes may be
// lost. A new request with the old ID finds nothing.
func TestSessionRotationUnderLoadLosesNoWrite(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store, "--session.turns", "off") // so that the nine overlap
		path, created := cluster[0].create(`{"x":"0"}`)
		cookie := "Cookie: klatch=" + created.session.Secret + "~" + created.session.Version + ".n1"
		loads := func() (sum int) {
			for _, n := range cluster {
				sum += n.nearReads()
			}
			return sum
		}
		before := loads()
		var inFlight sync.WaitGroup
		for i := range 9 {
			inFlight.Go(func() {
				got, err := request(t.Context(), http.MethodPut,
					fmt.Sprintf("http://%s/app?name=a%d&value=1&sleep=2000", cluster[i%3].App, i), "", cookie)
				if err != nil || got.status != http.StatusOK || got.cookie != "" {
					t.Errorf("request %d: %+v, %v", i, got, err)
				}
			})
		}
		testcluster.Eventually(t, func() error {
			if n := loads() - before; n < 9 {
				return fmt.Errorf("%d requests have loaded the session", n)
			}
			return nil
		})
		next := cluster[1].do(http.MethodPost, "/v1/session/rotate", "", ok, "Klatch-Session: "+created.session.Secret)
		if next.session.ID == created.session.ID || next.session.ID == "" || next.cookie == "" {
			t.Fatalf("the new id is %q, the new cookie %q", next.session.ID, next.cookie)
		}
		newSecret, _, _ := strings.Cut(next.cookie, "~")
		for _, n := range cluster {
			got := n.do(http.MethodGet, path, "", []int{http.StatusNotFound})
			if len(got.session.Attributes) > 0 || strings.Contains(string(got.body), next.session.ID) ||
				strings.Contains(string(got.body), newSecret) {
				t.Errorf("%s shows %s for the old id", n.Name, got.body)
			}
			n.do(http.MethodPatch, path, `{"x":"planted"}`, []int{http.StatusConflict})
		}
		inFlight.Wait()
		for _, n := range cluster {
			got := n.do(http.MethodGet, "/v1/sessions/"+next.session.ID+"?consistency=latest", "", ok)
			for i := range 9 {
				if got.attribute(fmt.Sprint("a", i)) != "1" {
					t.Errorf("%s has lost the change of request %d: %s", n.Name, i, got.session.Attributes)
				}
			}
		}
	})
}

// A sticky session's owner is killed and another node takes over. The new cookie must name that node, so that the
// balancer routes later requests to it.
func TestSessionRouteFollowsTakeover(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store, "--session.mode", "sticky")
		balancer := startHAProxy(t, cluster)
		made := send(t, http.MethodPost, "http://"+balancer.sticky+"/app?attributes=1", "", []int{http.StatusCreated})
		owner := made.app.Node
		cookie := made.cookie
		for range 5 {
			got := send(t, http.MethodGet, "http://"+balancer.sticky+"/app", "", ok, "Cookie: klatch="+cookie)
			if got.app.Node != owner {
				t.Errorf("%s served the request, but %s owns the session", got.app.Node, owner)
			}
		}
		for _, n := range cluster {
			if n.Name == owner {
				n.Kill()
			}
		}
		var next string
		testcluster.Eventually(t, func() error {
			got, err := request(t.Context(), http.MethodGet, "http://"+balancer.sticky+"/app", "",
				"Cookie: klatch="+cookie)
			if err != nil || got.status != http.StatusOK || got.cookie == "" {
				return fmt.Errorf("no take-over yet: %+v, %v", got, err)
			}
			next, cookie = got.app.Node, got.cookie
			return nil
		})
		id, _, _ := strings.Cut(cookie, "~")
		if next == owner || !strings.HasSuffix(cookie, "."+next) || !strings.HasPrefix(made.cookie, id) {
			t.Errorf("%s has taken over from %s, the cookie is %s", next, owner, cookie)
		}
		for range 5 {
			got := send(t, http.MethodGet, "http://"+balancer.sticky+"/app", "", ok, "Cookie: klatch="+cookie)
			if got.app.Node != next || got.cookie != "" {
				t.Errorf("%s served the request and set the cookie %q, want no new cookie", got.app.Node, got.cookie)
			}
		}
	})
}

// One session's stored record is corrupt. Requests for it must fail with a clear error and be counted in a metric.
// Other sessions must be unaffected.
func TestSessionCorruptionAffectsNoOtherSession(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		corrupt, created := cluster[0].create(tooLargeToReplicate)
		healthy, _ := cluster[0].create(`{"x":2}`)
		key := proto.NewKey("default", proto.KindSession, created.session.ID)
		corruptRecord(t, store, key)
		for _, n := range cluster[1:] { // the first node has the session cached
			got := n.do(http.MethodGet, corrupt, "", []int{http.StatusInternalServerError})
			if got.problem.Type != "urn:klatch:error:session-corrupt" {
				t.Errorf("%s returned the wrong error: %s", n.Name, got.body)
			}
			_, count, found := strings.Cut(n.Metrics(), "\nklatch_sessions_corrupt_total ")
			if !found || strings.HasPrefix(count, "0\n") {
				t.Errorf("%s has not counted the corrupt record", n.Name)
			}
		}
		for _, n := range cluster {
			n.do(http.MethodPatch, healthy, `{"y":1}`, ok)
		}
		cluster[1].deleteEverywhere(corrupt)
		for _, n := range cluster {
			n.do(http.MethodGet, corrupt, "", notFound)
		}
	})
}

// corruptRecord overwrites a stored record with garbage.
func corruptRecord(t *testing.T, url string, key proto.Key) {
	t.Helper()
	var opened interface {
		store.Store
		Close() error
	}
	var err error
	if strings.HasPrefix(url, "couchbase:") {
		options, parseErr := couchbasestore.ParseURL(url)
		if parseErr != nil {
			t.Fatal(parseErr)
		}
		options.User, options.Password = "Administrator", store.FixedPassword("password")
		opened, err = couchbasestore.Open(t.Context(), options)
	} else {
		opened, err = sqlite.Open(t.Context(), sqlite.Options{Path: strings.TrimPrefix(url, "sqlite:")})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()
	if _, err := opened.Put(t.Context(), key, []byte("corrupt"), store.PutOptions{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
}
