//go:build e2e

package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	concurrentVisits = 2
	itemsPerVisit    = 5
	thinkTime        = 250 * time.Millisecond
)

var (
	userOnPage  = regexp.MustCompile(`id="user">(\w+)<`)
	itemsOnPage = regexp.MustCompile(`id="cart-count"[^>]*>(\d+)<`)
)

// page is what the shop shows for a cookie. The zero value is the page without a session.
type page struct {
	user  string
	items int
}

// visit is one user's session. It ends at its first failed request, so at most one write has an unknown result.
type visit struct {
	cookie       string
	acknowledged page // after the last write that succeeded
	attempted    page // after the last write that was sent
}

// load plays users of the Express shop, who log in and fill their carts. Every second user logs out. It reads each
// write back, and fails the test if a page is wrong. Failed requests are only collected, because some steps allow them.
type load struct {
	t         *testing.T
	url       string
	transport http.Transport
	stop      func()
	writes    atomic.Int64 // acknowledged ones
	completed atomic.Int64 // visits since the last failed request

	mu       sync.Mutex
	visits   []*visit // those that have ended
	failures []error
}

func startLoad(t *testing.T, url string) *load {
	l := &load{t: t, url: url}
	ctx, cancel := context.WithCancel(t.Context())
	var users sync.WaitGroup
	for range concurrentVisits {
		users.Go(func() {
			for logout := false; ctx.Err() == nil; logout = !logout {
				v := new(visit)
				l.record(v, l.shop(v, logout))
			}
		})
	}
	l.stop = func() {
		cancel()
		users.Wait()
	}
	t.Cleanup(l.stop)
	return l
}

func (l *load) shop(v *visit, logout bool) error {
	user := rand.Text()
	if err := l.write(v, "/login", "user="+user, page{user, 0}); err != nil {
		return err
	}
	for i := range itemsPerVisit {
		if err := l.write(v, "/cart/add", "item=tea", page{user, i + 1}); err != nil {
			return err
		}
	}
	if logout {
		return l.write(v, "/logout", "", page{})
	}
	return nil
}

func (l *load) record(v *visit, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.cookie != "" {
		l.visits = append(l.visits, v)
	}
	if err != nil {
		l.failures = append(l.failures, fmt.Errorf("%s: %w", time.Now().Format(time.TimeOnly), err))
		l.completed.Store(0)
		return
	}
	l.completed.Add(1)
}

// takeFailures returns the requests that have failed since the last call.
func (l *load) takeFailures() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	failures := l.failures
	l.failures = nil
	return failures
}

// write submits a form, and checks that the shop then shows want.
func (l *load) write(v *visit, path, form string, want page) error {
	time.Sleep(thinkTime)
	v.attempted = want
	if _, err := l.request(v, http.MethodPost, path, form); err != nil {
		return err
	}
	v.acknowledged = want
	l.writes.Add(1)
	return l.verify(v)
}

// verify fails the test if the visit's page is wrong. It returns an error if the page cannot be read.
func (l *load) verify(v *visit) error {
	html, err := l.request(v, http.MethodGet, "/", "")
	if err != nil {
		return err
	}
	items := itemsOnPage.FindStringSubmatch(html)
	if items == nil {
		return fmt.Errorf("the page has no cart: %s", html)
	}
	var got page
	got.items, _ = strconv.Atoi(items[1])
	if user := userOnPage.FindStringSubmatch(html); user != nil {
		got.user = user[1]
	}
	if got != v.acknowledged && got != v.attempted {
		l.t.Errorf("%s: the shop shows %+v, want %+v", time.Now().Format(time.TimeOnly), got, v.acknowledged)
	}
	return nil
}

// request keeps the login's cookie even after the logout, as a thief would.
func (l *load) request(v *visit, method, path, form string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, l.url+path, strings.NewReader(form))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Cookie", v.cookie)
	response, err := l.transport.RoundTrip(request)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusBadRequest {
		return "", fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	if v.cookie == "" {
		v.cookie, _, _ = strings.Cut(response.Header.Get("Set-Cookie"), ";")
	}
	return string(body), err
}

// audit stops the load, and checks every session once more.
func (l *load) audit() {
	l.stop()
	logouts := 0
	for _, v := range l.visits {
		if err := l.verify(v); err != nil {
			l.t.Fatal(err)
		}
		if v.acknowledged == (page{}) {
			logouts++
		}
	}
	l.t.Logf("checked %d writes in %d sessions, with %d logouts", l.writes.Load(), len(l.visits), logouts)
}
