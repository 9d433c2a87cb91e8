//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestFrameworksDoubleClick sends a form with a one-time token twice, and counts the payments. A browser sends it by
// POST. The other requests are a cheater's.
func TestFrameworksDoubleClick(t *testing.T) {
	const stock = "one stock Tomcat"
	forms := map[string]func(browser) string{"struts": openStruts, "webflow": openWebFlow}
	node := testcluster.New(t, 1)[0]
	node.Start("--store", testcluster.SQLite(t))
	node.WaitReady()

	for _, c := range []struct {
		name, lockPaths string
		payments        map[string]int
	}{
		{"struts", stock, map[string]int{"POST /pay.action": 1, "GET /pay.action": 1}},
		{"struts", "", map[string]int{"POST /pay.action": 1, "GET /pay.action": 2}},
		{"struts", "POST /", map[string]int{
			"POST /pay.action": 1, "GET /pay.action": 2,
			"POST /payByPost.action": 1, "post /payByPost.action": 1, "GET /payByPost.action": 0,
		}},
		{"struts", "/pay.action", map[string]int{"GET /pay.action": 1, "GET /pay": 2, "POST /pay": 1}},
		{"webflow", stock, map[string]int{"POST /flows/booking": 1}},
		{"webflow", "", map[string]int{"POST /flows/booking": 1, "GET /flows/booking": 2}},
		{"webflow", "POST /", map[string]int{"POST /flows/booking": 1, "GET /flows/booking": 2}},
		{"webflow", "/flows", map[string]int{"POST /flows/booking": 1, "GET /flows/booking": 1}},
	} {
		t.Run(fmt.Sprintf("%s/%q", c.name, c.lockPaths), func(t *testing.T) {
			payee := new(bank)
			server := httptest.NewServer(payee)
			t.Cleanup(server.Close)
			env := []string{javaOptions, "KLATCH_NODES=http://" + node.API, "BANK=" + server.URL}

			s := new(site)
			s.application = Application{"server", "apache", framework{name: c.name, lockPaths: c.lockPaths}.command}
			if c.lockPaths == stock {
				s.application.Command = func(t testing.TB, s *Server) *exec.Cmd {
					return warCommand(t, s, c.name, "", "")
				}
				only := s.application.StartAlone(t, env...)
				s.servers = []*Server{only, only}
			} else {
				s.servers, s.url = s.application.Start(t, "non-sticky", env...)
			}

			for request, want := range c.payments {
				for i := range 5 {
					b := s.browser(t)
					query := forms[c.name](b.at(i % 2))
					if got := payee.doubleClick(b, request+"?"+query, want); got != want {
						t.Errorf("%s: got %d payments, want %d", request, got, want)
					}
				}
			}
		})
	}
}

// openStruts returns the fields of a new form.
func openStruts(b browser) string {
	return "struts.token.name=token&token=" + b.extract("GET /form.action", `name="token" value="(\w+)"`)[0]
}

// openWebFlow starts the session's first flow, and returns the fields of its form.
func openWebFlow(b browser) string {
	b.want(http.StatusFound, "GET /flows/booking")
	return "execution=e1s1&_eventId=pay"
}

// bank counts payments, and delays them while hold is locked.
type bank struct {
	payments atomic.Int64
	hold     sync.RWMutex
}

func (k *bank) ServeHTTP(http.ResponseWriter, *http.Request) {
	k.payments.Add(1)
	k.hold.RLock()
	defer k.hold.RUnlock()
}

// doubleClick sends a request to both servers, and returns the number of payments. No payment completes until the
// expected ones have begun, and a further one has had time to.
func (k *bank) doubleClick(b browser, request string, expected int) int {
	k.payments.Store(0)
	k.hold.Lock()
	release := sync.OnceFunc(k.hold.Unlock)
	defer release()

	var clicks sync.WaitGroup
	pages := make([]page, 2)
	for server := range pages {
		clicks.Go(func() { pages[server] = b.at(server).try(request) })
	}
	testkit.WaitFor(b.t, testcluster.Timeout, "the payments of "+request, func() bool {
		return int(k.payments.Load()) >= expected
	})
	time.Sleep(200 * time.Millisecond)
	release()
	clicks.Wait()
	for _, p := range pages {
		if p.status == 0 || p.status >= http.StatusInternalServerError {
			b.t.Errorf("got %s, want no failure", p.summary)
		}
	}
	return int(k.payments.Load())
}
