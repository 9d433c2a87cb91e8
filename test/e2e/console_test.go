//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"klatch/internal/testkit/testcluster"
)

var screenshots = flag.String("screenshots", "", "`directory` for pictures of the pages that browser tests visit")

// Window widths in pixels.
const narrowWindow, wideWindow = 390, 1280

// operator is a browser session on a console.
type operator struct {
	player
	console string // host:port
	all     nodes
}

func newOperator(p player, console string, all nodes) operator {
	o := operator{p, console, all}
	o.resize(wideWindow) // table text depends on the width
	return o
}

func TestConsoleWorksInABrowser(t *testing.T) {
	t.Parallel()
	var price atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/tea" {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Vary", "Accept-Language")
		fmt.Fprint(w, price.Load())
	}))
	t.Cleanup(origin.Close)
	all := startNodes(t, 3, "--origin", origin.URL, "--session.idle", "2h",
		"--rules", "[{preset: tracking}, {name: tea, match: {path: /tea}, max-ttl: 10m}]")
	o := newOperator(openBrowser(t)("http://"+all[0].Admin+"/login"), all[0].Admin, all)
	o.shoot("login")

	session := o.findsASessionByItsCookie()
	o.findsTheHolderOfALock(session)
	o.logsOutAUser(session)
	o.purgesAPage(&price)
	o.looksAtATenant()
	o.seesANodeDie()
}

func (o operator) findsASessionByItsCookie() (session string) {
	made := o.all[1].do(http.MethodPost, "/v1/sessions",
		`{"user":"ann","label":"Firefox on Android","attributes":{"cart":["oolong","sencha"]}}`,
		[]int{http.StatusCreated})
	session = "/v1/sessions/" + made.session.ID
	o.open("/sessions")
	o.submit("user", made.cookie)
	o.waitFor("h2", made.session.ID)
	o.click("#values button")
	o.waitFor("#values", "oolong")
	o.shoot("session-attributes")
	return session
}

func (o operator) findsTheHolderOfALock(session string) {
	if _, err := o.all[1].acquire(session, `{"ttl":"10m"}`); err != nil {
		o.t.Fatal(err)
	}
	o.open("/sessions/detail?id=" + path.Base(session))
	o.waitFor("#lock", "n2")
	o.shoot("session-locked")
}

func (o operator) logsOutAUser(session string) {
	o.open("/sessions")
	o.submit("user", "ann")
	o.waitFor("h1", "Sessions of ann")
	o.waitFor("#list", "Firefox on Android")
	o.shoot("sessions-of-user")
	o.click(`td a[href^="/sessions/end"]`)
	o.confirm("End one session")
	for _, n := range o.all {
		testcluster.Eventually(o.t, func() error {
			if status := n.as(n.API, http.MethodGet, session); status != http.StatusNotFound {
				return fmt.Errorf("GET session on %s = %d, want 404", n.Name, status)
			}
			return nil
		})
	}
}

func (o operator) purgesAPage(price *atomic.Int64) {
	site := "http://" + o.all[1].Proxy
	get := func() string {
		return string(send(o.t, http.MethodGet, site+"/tea", "", ok).body)
	}
	get()
	o.open("/cache")
	o.waitFor("#caches", "HTTP responses")
	o.shoot("cache")
	price.Store(7)
	o.submit("what", site+"/tea")
	o.confirm("Purge")
	testcluster.Eventually(o.t, func() error {
		if got := get(); got != "7" {
			return fmt.Errorf("after the purge the price is %s", got)
		}
		return nil
	})
}

func (o operator) looksAtATenant() {
	send(o.t, http.MethodPut, "http://"+o.all[0].Admin+"/v1/tenants/shop",
		`{"hosts":["shop.example"],"settings":{"limits.rate":100,"limits.concurrent":8}}`, []int{http.StatusCreated})
	o.open("/tenants")
	o.waitFor("main", "shop.example")
	o.wantTabs("Overview Sessions Users Conflicts Nodes Tenants Cache")
	o.shoot("tenants")
	o.reloadUntil("/tenants?tenant=shop", "main",
		`(?s)session.idle\t2h\tnode n1.*`+
			`limits.rate\t100\tthe tenant.*cookie.name\tklatch\tdefault`)
	o.shoot("tenant")
}

func (o operator) seesANodeDie() {
	o.open("/")
	o.waitFor("h1", "All is well.")
	o.all[2].do(http.MethodGet, "/v1/members", "", ok)
	o.waitFor("#applications", "127.0.0.1")
	o.waitFor("#store", "SQLite")
	o.shoot("overview")
	o.do("mark the page, which a reload would undo",
		chromedp.Steps(chromedp.Evaluate[chromedp.Void]("document.body.id = 'first'")))
	killed := time.Now()
	o.all[1].Kill()
	o.waitFor("#first h1", "n2 has failed")
	o.t.Logf("the page showed the death after %s", time.Since(killed))
	o.waitFor("#first main", "2 of 3 nodes are ready")
	o.waitFor("#first #timeline", "n2 failed, as seen by n1 and n3")
	o.shoot("overview-killed")
	o.open("/nodes")
	o.waitFor("#n2", "Remove")
	o.shoot("nodes")
}

func (o operator) open(page string) {
	o.t.Helper()
	o.do("open "+page, chromedp.Navigate("http://"+o.console+page))
}

// submit fills in a field of the first form and submits it.
func (o operator) submit(field, text string) {
	o.t.Helper()
	o.fill("[name="+field+"]", text)
	o.click("main form button")
}

// confirm accepts a confirmation prompt and waits for the result page.
func (o operator) confirm(question string) {
	o.t.Helper()
	o.waitFor("h1", question)
	o.shoot("question")
	o.click("form.narrow button")
	o.waitFor("main", "Confirmed by n1")
	o.shoot("receipt")
}

// reloadUntil reloads page until the selected element's text matches pattern.
func (o operator) reloadUntil(page, selector, pattern string) {
	o.t.Helper()
	want := regexp.MustCompile(pattern)
	testcluster.Eventually(o.t, func() error {
		o.open(page)
		if !want.MatchString(o.text(selector)) {
			return fmt.Errorf("%s of %s does not match %s: %q", selector, page, want, o.text("main"))
		}
		return nil
	})
}

func (o operator) resize(width int64) {
	o.t.Helper()
	o.do("resize the window", chromedp.EmulateViewport(width, 600))
}

// overflowing is a script that returns the text of the first box that scrolls sideways.
const overflowing = `[document.documentElement, ...document.querySelectorAll(".card")]
	.find(box => box.scrollWidth > box.clientWidth)?.innerText ?? ""`

// shoot checks that the page fits both widths. If -screenshots is set, it saves each in both color schemes.
func (o operator) shoot(name string) {
	o.t.Helper()
	for _, width := range []int64{narrowWindow, wideWindow} {
		o.resize(width)
		if text, err := chromedp.Run(o.tab, chromedp.Evaluate[string](overflowing)); text != "" || err != nil {
			o.t.Errorf("%s does not fit %d pixels: %.200q, %v", name, width, text, err)
		}
		if *screenshots == "" {
			continue
		}
		for _, scheme := range []string{"dark", "light"} {
			media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{
				Name: "prefers-color-scheme", Value: scheme,
			}}}
			if _, err := chromedp.Call(o.tab, emulation.SetEmulatedMedia, media); err != nil {
				o.t.Fatal(err)
			}
			picture, err := chromedp.Run(o.tab, chromedp.FullScreenshot(100))
			if err == nil {
				err = os.WriteFile(filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)),
					picture, 0o600)
			}
			if err != nil {
				o.t.Fatal(err)
			}
		}
	}
}
