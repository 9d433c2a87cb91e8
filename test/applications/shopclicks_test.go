//go:build e2e

package applications

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit"
)

// testShopClicks logs in and out in Chromium, while a relay decides how the requests overlap. No page may be an error.
func testShopClicks(t *testing.T, s *site) {
	chromium := startChromium(t)

	for _, together := range []bool{false, true} {
		t.Run(fmt.Sprint("DoubleClicks/together=", together), func(t *testing.T) {
			v := s.shopVisit(chromium, t)
			v.doubleClick("#login button", "/login", together)
			v.wantLogin()
			v.doubleClick("#logout", "/logout", together)
			v.wantShop("")
		})
	}
	for _, lost := range []string{"first", "second", "neither"} {
		t.Run("DoubleFetch/lost="+lost, func(t *testing.T) {
			v := s.shopVisit(chromium, t)
			v.doubleFetch(lost)
			v.wantLogin()
		})
	}
	t.Run("LostResponse", func(t *testing.T) {
		v := s.shopVisit(chromium, t)
		v.divert("/login", func(w http.ResponseWriter, r *http.Request) {
			v.forward(httptest.NewRecorder(), r)
			http.Error(w, "The response was lost.", http.StatusGatewayTimeout)
		})
		v.run(`document.querySelector("#login button").click()`)
		v.nextPage()
		v.run(`location.href = "/"`)
		v.wantShop("")
		v.typeName()
		v.run(`document.querySelector("#login button").click()`)
		v.wantLogin()
	})
	t.Run("PageBesideLogin", func(t *testing.T) {
		v := s.shopVisit(chromium, t)
		loggedIn := make(chan struct{})
		v.divert("/", func(w http.ResponseWriter, r *http.Request) {
			v.signals <- struct{}{}
			<-loggedIn
			v.forward(w, r)
		})
		v.run(`fetch("/signal").then(() => document.querySelector("#login button").click())`)
		v.run(`void fetch("/?other", {keepalive: true})`) // outlives its page, like another tab's request
		v.wantShop(v.user)
		close(loggedIn)
		testkit.WaitFor(t, time.Minute, "the late page", func() bool { return v.inFlight.Load() == 0 })
		v.run(`location.reload()`)
		v.wantShop(v.user)
	})
}

func startChromium(t *testing.T) context.Context {
	options := chromedp.WithAllocatorOptions(chromedp.ExecPath(testkit.Program(t, "chromium")), chromedp.NoSandbox,
		chromedp.StartTimeout(2*time.Minute))
	chromium, stop := chromedp.NewContext(t.Context(), options)
	t.Cleanup(stop)
	check(t, chromedp.Do(chromium))
	return chromium
}

// shopVisit is a browser with a cart, which reaches the shop's servers in turn through a relay.
type shopVisit struct {
	t       *testing.T
	site    *site
	tab     context.Context
	user    string
	signals chan struct{} // each lets the page's request for /signal return

	diversion atomic.Pointer[diversion]
	requests  atomic.Int64
	inFlight  atomic.Int64 // diverted requests
}

// diversion handles the next request for a path.
type diversion struct {
	path   string
	handle http.HandlerFunc
}

func (s *site) shopVisit(chromium context.Context, t *testing.T) *shopVisit {
	v := &shopVisit{t: t, site: s, user: s.newUser(), signals: make(chan struct{}, 1)}
	relay := httptest.NewServer(v)
	t.Cleanup(relay.Close)
	var stop context.CancelFunc
	v.tab, stop = chromedp.NewContext(chromium, chromedp.WithNewBrowserContext())
	t.Cleanup(stop)
	check(t, chromedp.Do(v.tab, chromedp.Navigate(relay.URL)))
	v.wantShop("")
	v.run(`document.querySelector("#add-tea").click()`)
	v.wantShop("")
	v.typeName()
	return v
}

func (v *shopVisit) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch d := v.diversion.Load(); {
	case r.URL.Path == "/signal":
		select {
		case <-v.signals:
		case <-r.Context().Done():
		}
	case r.URL.Path == "/favicon.ico":
	case d != nil && d.path == r.URL.Path && v.diversion.CompareAndSwap(d, nil):
		v.inFlight.Add(1)
		defer v.inFlight.Add(-1)
		body, _ := io.ReadAll(r.Body) // the browser may cancel the request, but it has reached the server
		r = r.WithContext(context.WithoutCancel(r.Context()))
		r.Body = io.NopCloser(bytes.NewReader(body))
		d.handle(w, r)
	default:
		v.forward(w, r)
	}
}

func (v *shopVisit) divert(path string, handle http.HandlerFunc) {
	v.diversion.Store(&diversion{path, handle})
}

// forward passes a request to the next server. It fails the test for an error that the browser gets.
func (v *shopVisit) forward(w http.ResponseWriter, r *http.Request) {
	server := v.site.servers[v.requests.Add(1)%2]
	_, discarded := w.(*httptest.ResponseRecorder)
	(&httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", server.Address },
		ModifyResponse: func(response *http.Response) error {
			if response.StatusCode >= http.StatusBadRequest && !discarded {
				v.t.Errorf("%s %s = %s, want no error", r.Method, r.URL.Path, response.Status)
			}
			return nil
		},
	}).ServeHTTP(w, r)
}

// doubleClick clicks twice, so that the browser abandons its first request. The second reaches the servers together
// with the first, or else just after the first has ended.
func (v *shopVisit) doubleClick(button, path string, together bool) {
	v.divert(path, func(_ http.ResponseWriter, first *http.Request) {
		if !together {
			v.forward(httptest.NewRecorder(), first)
		}
		second := make(chan struct{})
		v.divert(path, func(w http.ResponseWriter, r *http.Request) {
			close(second)
			v.forward(w, r)
		})
		v.signals <- struct{}{}
		<-second
		if together {
			v.forward(httptest.NewRecorder(), first)
		}
	})
	v.run(fmt.Sprintf(`{
		const button = document.querySelector(%q)
		fetch("/signal").then(() => button.click())
		button.click()
	}`, button))
}

// doubleFetch sends the login form twice with fetch, and then reloads the page. Both requests have the guest's cookie,
// and reach the servers in turn. The browser gets the second response first, and not the one that lost names.
func (v *shopVisit) doubleFetch(lost string) {
	respond := func(w http.ResponseWriter, which string, response *httptest.ResponseRecorder) {
		if response.Code != http.StatusFound {
			v.t.Errorf("the %s login got status %d, want a redirect", which, response.Code)
		}
		if which == lost {
			http.Error(w, "The response was lost.", http.StatusGatewayTimeout)
			return
		}
		w.Header()["Set-Cookie"] = response.Header()["Set-Cookie"]
	}
	v.divert("/login", func(w http.ResponseWriter, r *http.Request) {
		first := httptest.NewRecorder()
		v.forward(first, r)
		received := make(chan struct{})
		v.divert("/login", func(w http.ResponseWriter, r *http.Request) {
			second := httptest.NewRecorder()
			v.forward(second, r)
			v.divert("/received", func(http.ResponseWriter, *http.Request) { close(received) })
			respond(w, "second", second)
		})
		v.signals <- struct{}{}
		<-received
		respond(w, "first", first)
	})
	v.run(`{
		const body = new URLSearchParams(new FormData(document.querySelector("#login")))
		const login = () => fetch("/login", {method: "POST", body})
		const second = fetch("/signal").then(login).then(() => fetch("/received"))
		void Promise.all([login(), second]).then(() => location.reload())
	}`)
}

func (v *shopVisit) run(script string) {
	v.t.Helper()
	_, err := chromedp.Run(v.tab, chromedp.Evaluate[chromedp.Void](script))
	check(v.t, err)
}

func (v *shopVisit) typeName() {
	v.run(fmt.Sprintf(`document.querySelector("#login [name=user]").value = %q`, v.user))
}

type shopPage struct{ Server, User, Cart, Text string }

// nextPage waits for a page that it has not returned yet.
func (v *shopVisit) nextPage() (p shopPage) {
	v.t.Helper()
	testkit.Eventually(v.t, time.Minute, func() (err error) {
		p, err = chromedp.Run(v.tab, chromedp.Evaluate[shopPage](`{
			if (document.readyState != "complete" || window.wasRead) throw Error("the next page has not loaded")
			window.wasRead = true
			const text = selector => document.querySelector(selector)?.innerText.trim() ?? "";
			({Server: text("#server"), User: text("#user"), Cart: text("#cart-count"), Text: text("body")})
		}`))
		return err
	})
	return p
}

func (v *shopVisit) wantShop(user string) shopPage {
	v.t.Helper()
	p := v.nextPage()
	if p.Server == "" || p.User != user {
		v.t.Fatalf("got %+v, want the shop with the user %q", p, user)
	}
	return p
}

func (v *shopVisit) wantLogin() {
	v.t.Helper()
	if p := v.wantShop(v.user); p.Cart != "1" {
		v.t.Errorf("got %q items in the cart, want 1", p.Cart)
	}
}
