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
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/bench"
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
	t.Run("requests", func(t *testing.T) { testPassedRequests(t, name) })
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
	servers := []string{cluster[0].App, cluster[1].App, cluster[2].App}
	url := testcluster.StartBalancer(t, name, servers, "JSESSIONID", "klatch")[mode]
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
	for _, url := range testcluster.StartBalancer(t, name, []string{address, address, address}) {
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
