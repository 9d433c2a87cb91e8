package session

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
)

func TestPatternsMatchRequests(t *testing.T) {
	patterns, err := sessionhttp.ParsePatterns("/cart/", "POST /order/{id}", "GET /", "/exact")
	if err != nil {
		t.Fatal(err)
	}
	for request, want := range map[string]bool{
		"POST /cart/add": true, "POST /order/7": true, "PUT /order/7": false, "GET /anything": true,
		"HEAD /anything": true,
		"DELETE /exact":  true, "DELETE /exact/not": false, "POST /": false,
	} {
		method, path, _ := strings.Cut(request, " ")
		r := httptest.NewRequest(method, path, nil)
		if may, must := patterns.MayMatch(r), patterns.MustMatch(r); may != want || must != want {
			t.Errorf("%s: MayMatch() = %v, MustMatch() = %v, want %v", request, may, must, want)
		}
	}
	for _, pattern := range []string{"cart", "", "GET cart", "/{"} {
		_, err := sessionhttp.ParsePatterns(pattern)
		if err == nil || !strings.Contains(err.Error(), strconv.Quote(pattern)) {
			t.Errorf("ParsePatterns(%q) = %v, want an error quoting the pattern", pattern, err)
		}
	}
}

// The clients for other languages have the same vectors.
func TestLockPatternsFollowSharedVectors(t *testing.T) {
	var vectors struct {
		Refused  []string
		Accepted []struct {
			Entry, Exempt string
			Locks, Skips  []string
		}
	}
	data, err := os.ReadFile("../clients/testdata/lock-paths.json")
	if err := cmp.Or(err, json.Unmarshal(data, &vectors)); err != nil {
		t.Fatal(err)
	}
	for _, entry := range vectors.Refused {
		if _, err := sessionhttp.ParseLockPatterns(entry); !errors.Is(err, rules.ErrInvalid) {
			t.Errorf("ParseLockPatterns(%q) = %v, want ErrInvalid", entry, err)
		}
	}
	for _, vector := range vectors.Accepted {
		if vector.Exempt == "" { // Go has no exempt paths
			wantLocks(t, vector.Entry, vector.Locks, vector.Skips)
		}
	}
}

func TestLockPatternsKeepWildcardsAndHosts(t *testing.T) {
	wantLocks(t, "/cart/{$}", []string{"GET /cart", "GET /cart/"}, []string{"GET /cart/7"})
	wantLocks(t, "POST /order/{id}", []string{"POST /order/7"}, []string{"POST /order/7/pay"})
	wantLocks(t, "/files/{path...}", []string{"GET /files/a/b"}, []string{"GET /"})
	wantLocks(t, "GET shop.example/cart", []string{"GET http://shop.example/cart/7"}, []string{"GET /cart"})
}

func wantLocks(t *testing.T, pattern string, locks, skips []string) {
	t.Helper()
	patterns, err := sessionhttp.ParseLockPatterns(pattern)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(slices.Concat(locks, skips), func(request string) bool {
		method, target, _ := strings.Cut(request, " ")
		return !patterns.MayMatch(httptest.NewRequest(method, target, nil))
	})
	if !slices.Equal(got, locks) {
		t.Errorf("%q locks %q, want %q", pattern, got, locks)
	}
}

// Applications differ in how they decode an escaped slash or dot. A client must not be able to bypass the lock that
// way.
func TestPatternsResistPathEncoding(t *testing.T) {
	exclusive, err := sessionhttp.ParsePatterns("POST /order/{id}", "/pay/")
	if err != nil {
		t.Fatal(err)
	}
	readOnly, err := sessionhttp.ParsePatterns("/static/")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{
		"/order/7", "/order%2F7", "/order%2f7", "/%6Frder/7", "//order/7", "/order/a%2Fb", "/pay/x", "/pay%2Fx",
		"/pay%2F", "/./pay/x",
		"/static/..%2Fpay/x", "/static/%2E%2E/pay/x", "/static/../pay/x", "/static%2F..%2Fpay/x",
	} {
		r := httptest.NewRequest(http.MethodPost, path, nil)
		if !exclusive.MayMatch(r) {
			t.Errorf("MayMatch(%s) = false, want true", path)
		}
		if readOnly.MustMatch(r) {
			t.Errorf("MustMatch(%s) = true, want false", path)
		}
	}
}

// lockedSite serves a handler on two nodes with exclusive locking. Paths under /read/ are read-only.
func lockedSite(t *testing.T, handler http.HandlerFunc) (n *nodes, urls []string, client *http.Client) {
	t.Helper()
	n = newNodes(t, func(o *sessiondb.Options) { o.Locking = rules.Exclusive })
	t.Cleanup(n.close)
	readOnly := func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/read/") }
	urls, client = serveSimulated(t, n, sessionhttp.Policy{ReadOnly: readOnly}, handler)
	return n, urls[:2], client
}

// serveSimulated serves handler behind the middleware of each node, on a simulated network. The URLs differ only in
// their ports, so they share cookies. Call it in a synctest bubble: in real time, leases and lock waits may time out.
func serveSimulated(t *testing.T, n *nodes, opts sessionhttp.Policy, handler http.Handler) ([]string, *http.Client) {
	var urls []string
	hosts := map[string]http.Handler{}
	for i, m := range n.all {
		host := "127.0.0.1:" + strconv.Itoa(i+1)
		hosts[host], urls = middleware(m, opts)(handler), append(urls, "http://"+host)
	}
	route := func(w http.ResponseWriter, r *http.Request) { hosts[r.Host].ServeHTTP(w, r) }
	return urls, netsim.NewServer(t, http.HandlerFunc(route)).Client()
}

func getStatus(t *testing.T, client *http.Client, url, cookie string, headers ...string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		request.Header.Set(name, value)
	}
	response, err := client.Do(request)
	if err != nil {
		t.Error(err)
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

// No client-supplied parameter or header may disable the serialization of a session's requests.
func TestMiddlewareSerializesExclusiveRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var inside atomic.Int32
		n, urls, client := lockedSite(t, func(_ http.ResponseWriter, r *http.Request) {
			if inside.Add(1) > 1 {
				t.Error("two requests ran concurrently")
			}
			defer inside.Add(-1)
			time.Sleep(time.Millisecond) // without the lock, other requests would enter now
			s := stateOf(From(r)).use()
			v, _ := s.Get("n")
			count, _ := strconv.Atoi(string(v.Data))
			s.Set("n", sessiondb.Bytes([]byte(strconv.Itoa(count+1))))
		})
		const requests = 60
		id := n.create(0, map[string]string{"n": "0"}).ID()
		var running sync.WaitGroup
		for i := range requests {
			running.Go(func() {
				url := urls[i%2] + "/?passive=true&consistency=local&read-only=true"
				forged := []string{"Klatch-Read-Only: true", "Klatch-Passive: true", "Klatch-Lock: 1"}
				if status := getStatus(t, client, url, n.cookie(id), forged...); status != http.StatusOK {
					t.Errorf("status = %d, want 200", status)
				}
			})
		}
		running.Wait()
		if got := n.value(id, "n"); got != strconv.Itoa(requests) {
			t.Errorf("counter = %s, want %d", got, requests)
		}
	})
}

func TestMiddlewareReadOnlyRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, urls, client := lockedSite(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/read/change" {
				stateOf(From(r)).use().Set("x", sessiondb.Bytes([]byte("1")))
			}
		})
		id := n.create(0, map[string]string{"x": "0"}).ID()
		holder := n.acquire(0, id)
		if status := getStatus(t, client, urls[1]+"/read/", n.cookie(id)); status != http.StatusOK {
			t.Errorf("read under a lease: status = %d, want 200", status)
		}
		n.release(holder)
		if status := getStatus(t, client, urls[1]+"/read/change", n.cookie(id)); status != http.StatusForbidden {
			t.Errorf("write in a read-only request: status = %d, want 403", status)
		}
		if got := n.value(id, "x"); got != "0" {
			t.Errorf("x = %s, want 0", got)
		}
	})
}

func TestMiddlewareReleasesLeaseOnPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, urls, client := lockedSite(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		id := n.create(0, nil).ID()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, urls[0], nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
		if response, err := client.Do(request); err == nil {
			response.Body.Close()
			t.Error("got a response, want an aborted connection")
		}
		// The wait is shorter than the TTL, so Acquire succeeds only if the panic released the lease.
		l, err := n.all[1].Acquire(t.Context(), id, locks.Options{Wait: ownLease / 2})
		if err != nil {
			t.Fatal(err)
		}
		n.release(l)
	})
}

func TestMiddlewareReleasesLeaseWhenStreaming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		n, urls, client := lockedSite(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/stream" {
				if err := http.NewResponseController(w).Flush(); err != nil {
					t.Error(err)
				}
				<-stop
			}
		})
		id := n.create(0, nil).ID()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, urls[0]+"/stream", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
		stream, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Body.Close()
		defer close(stop)
		for _, url := range urls {
			if status := getStatus(t, client, url, n.cookie(id)); status != http.StatusOK {
				t.Errorf("status during a stream = %d, want 200", status)
			}
		}
	})
}

// Each request does a slow read-modify-write. Without the lock, most updates would be lost.
func TestLockLosesNoUpdates(t *testing.T) {
	for name, configure := range map[string]func(*sessiondb.Options){
		"optimistic": nil,
		"strict":     func(o *sessiondb.Options) { o.Conflict = rules.Strict },
		"sticky":     func(o *sessiondb.Options) { o.Sticky = true },
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
				const requests = 20
				cookie := n.create(0, map[string]string{"n": "0"}).Token().Cookie()
				var running sync.WaitGroup
				for i := range requests {
					running.Go(func() {
						resp := visit(n.all[i%2], cookie, func(_ http.ResponseWriter, r *http.Request) {
							s := From(r)
							s.Add("others", 1)
							if err := errors.Join(s.Lock(r.Context()), s.Lock(r.Context())); err != nil {
								t.Error(err)
							}
							if seen, before := s.Int("n"), s.Int("others")-1; seen != before {
								t.Errorf("after Lock: n = %d, want %d", seen, before)
							}
							next := s.Int("n") + 1
							time.Sleep(10 * time.Millisecond)
							if err := s.Set("n", next); err != nil {
								t.Error(err)
							}
						})
						if resp.StatusCode != http.StatusOK {
							t.Errorf("status = %d, want 200", resp.StatusCode)
						}
					})
				}
				running.Wait()
				token, _ := sessiondb.ParseToken(cookie)
				if got := n.value(token.Secret.ID(), "n"); got != strconv.Itoa(requests) {
					t.Errorf("counter = %s, want %d", got, requests)
				}
			})
		})
	}
}

// isUnlocked reports whether the second node can lock a session.
func (n *nodes) isUnlocked(id string) bool {
	// The previous call may have timed out before the lease reached its node, which then needs a moment to release it.
	l, err := n.all[1].Acquire(n.t.Context(), id, locks.Options{Wait: 100 * time.Millisecond})
	if err == nil {
		n.release(l)
	}
	return err == nil
}

func TestLockLastsUntilSave(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		visit(n.all[0], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
			for _, change := range []bool{true, false} {
				if err := From(r).Lock(r.Context()); err != nil {
					t.Error(err)
				}
				if n.isUnlocked(s.ID()) {
					t.Error("another request acquired the lock")
				}
				if change {
					_ = From(r).Set("x", 1)
				}
				if err := From(r).Save(r.Context()); err != nil {
					t.Error(err)
				}
				if !n.isUnlocked(s.ID()) {
					t.Errorf("modified = %t: the session is still locked after Save", change)
				}
			}
		})
	})
}

func TestLockSkipsStoreForNewSession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		resp := visit(n.all[0], "", func(_ http.ResponseWriter, r *http.Request) {
			s := From(r)
			err := errors.Join(s.Lock(r.Context()), s.Set("x", 1), s.Lock(r.Context()))
			if calls := n.store.Calls(fake.Get) + n.store.Succeeded(fake.Put); err != nil || calls != 0 {
				t.Errorf("got %d store calls, %v; want 0, nil", calls, err)
			}
		})
		if len(resp.Cookies()) != 1 {
			t.Error("the session was not saved")
		}
	})
}

func TestLockErrors(t *testing.T) {
	if err := From(httptest.NewRequest(http.MethodGet, "/", nil)).Lock(t.Context()); !errors.Is(err, ErrNoMiddleware) {
		t.Errorf("Lock() without the middleware = %v, want ErrNoMiddleware", err)
	}
	for name, test := range map[string]struct {
		before func(n *nodes, s *sessiondb.Session, w http.ResponseWriter, r *http.Request)
		want   error
	}{
		"held by another request": {func(n *nodes, s *sessiondb.Session, _ http.ResponseWriter, _ *http.Request) {
			n.acquire(1, s.ID())
		}, ErrLocked},
		"session deleted": {func(n *nodes, _ *sessiondb.Session, _ http.ResponseWriter, r *http.Request) {
			_, _ = n.all[1].Delete(r.Context(), From(r).ID())
		}, ErrGone},
		"response started": {func(_ *nodes, _ *sessiondb.Session, w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusOK)
		}, ErrLate},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s := n.create(0, map[string]string{"x": "0"})
				visit(n.all[0], s.Token().Cookie(), func(w http.ResponseWriter, r *http.Request) {
					test.before(n, s, w, r)
					if err := From(r).Lock(r.Context()); !errors.Is(err, test.want) {
						t.Errorf("Lock() = %v, want %v", err, test.want)
					}
				})
			})
		})
	}
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) { // session fixation: the pre-login cookie grants no lock
		s := n.create(0, map[string]string{"x": "0"})
		fixated := s.Token().Cookie()
		n.rotate(0, s)
		visit(n.all[0], fixated, func(_ http.ResponseWriter, r *http.Request) {
			if err := From(r).Lock(r.Context()); !errors.Is(err, ErrGone) || From(r).Has("x") {
				t.Errorf("Lock() with the pre-login cookie = %v, want ErrGone and an empty session", err)
			}
		})
	})
}

// Once the response has started, no new cookie can be sent, so Login and the other mutators must fail.
func TestLoginFailsAfterResponseStarted(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.create(0, map[string]string{"x": "0"}).Token().Cookie()
		visit(n.all[0], cookie, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusOK)
			s := From(r)
			for name, err := range map[string]error{
				"login": s.Login(r.Context(), "ann"), "logout": s.Logout(r.Context()),
				"everywhere": s.LogoutEverywhere(r.Context()), "set": s.Set("x", 1),
			} {
				if !errors.Is(err, ErrLate) {
					t.Errorf("%s: got %v, want ErrLate", name, err)
				}
			}
		})
	})
}
