//go:build e2e && manual

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// nextApp is the application in testdata/nextjs.
type nextApp struct {
	t            *testing.T
	dir, address string
	server       *testcluster.Process
}

func newNextApp(t *testing.T) *nextApp {
	dir := filepath.Join("../../bin/nextjs", "app") // Next.js does not follow a link to node_modules
	check(t, os.RemoveAll(dir), os.CopyFS(dir, os.DirFS("testdata/nextjs")))
	return &nextApp{t: t, dir: dir, address: testkit.ReserveAddress(t)}
}

// deploy replaces the running release, whose scripts are then gone.
func (a *nextApp) deploy(release string) {
	next := func(args ...string) *exec.Cmd {
		cmd := exec.Command("../node_modules/.bin/next", args...)
		cmd.Dir = a.dir
		cmd.Env = append(os.Environ(), "NEXT_TELEMETRY_DISABLED=1", "NEXT_PUBLIC_RELEASE="+release)
		return cmd
	}
	if a.server != nil {
		a.server.Kill()
	}
	if output, err := next("build").CombinedOutput(); err != nil {
		a.t.Fatalf("build with Next.js, which make tools installs: %v\n%s", err, output)
	}
	host, port, _ := strings.Cut(a.address, ":")
	a.server = testcluster.Start(a.t, next("start", "--hostname", host, "--port", port))
	a.server.WaitListening(a.address)
}

// nextVisitor is a browser that keeps its cookies and its cache throughout the test.
type nextVisitor struct {
	player
	site   string
	member bool
}

// expect checks a page, and that the scripts of release run on it. It loads the page, and then follows a link to it.
func (v nextVisitor) expect(path, want, release string) {
	v.t.Helper()
	defer func() {
		if v.t.Failed() {
			v.t.Logf("at %s%s, member: %t", v.site, path, v.member)
		}
	}()
	v.do("open "+path, chromedp.Navigate(v.site+path))
	v.waitFor("main", want)
	v.waitFor("output", release)
	v.do("open the home page", chromedp.Navigate(v.site))
	v.waitFor("output", release)
	v.do("follow the link", press(fmt.Sprintf("a[href=%q]", path)))
	v.waitFor("main", want)
	v.waitFor("output", release)
}

// tour checks the pages that the rules do not name as public.
func (v nextVisitor) tour(price, release string) {
	v.t.Helper()
	v.expect("/price", "Tea costs "+price, release)
	if v.member {
		v.expect("/members", "Secret recipes", release)
		v.expect("/archive", "Secret archive", release)
		v.expect("/account", "Hello, ann", release)
	} else {
		v.expect("/members", "Please log in", release)
		v.expect("/archive", "Please log in", release)
		v.expect("/account", "Hello, guest", release)
	}
}

// expectRedirect checks where the browser ends up if it opens url.
func (p player) expectRedirect(url, want string) {
	p.t.Helper()
	p.do("open "+url, chromedp.Navigate(url))
	if got, err := chromedp.Run(p.tab, chromedp.Evaluate[string]("location.href")); err != nil || got != want {
		p.t.Errorf("%s leads to %s, %v; want %s", url, got, err, want)
	}
}

// expectGuarded requests a page for members and guests at once.
func expectGuarded(t *testing.T, url string) {
	const member = "Cookie: member=ann"
	var requests sync.WaitGroup
	for range 6 {
		for _, field := range []string{member, "Accept: */*", "Cookie: other=1", "Cache-Control: max-stale"} {
			requests.Go(func() {
				got, err := request(t.Context(), http.MethodGet, url, "", field)
				if err != nil || strings.Contains(string(got.body), "Secret") != (field == member) {
					t.Errorf("%s with %s = %d, %v; want the page for members only", url, field, got.status, err)
				}
			})
		}
	}
	requests.Wait()
}

// TestNextJS tests the presets nextjs and tracking: Chromium must show the same pages through three nodes as directly.
// Run it with make e2e RUN=NextJS.
func TestNextJS(t *testing.T) {
	app := newNextApp(t)
	app.deploy("first")
	all, store := newNodes(t, 3), testcluster.SQLite(t)
	direct, proxied := "http://"+app.address, startRoundRobin(t, all).URL
	for _, n := range all {
		n.startOn(store, "--origin", direct, "--purge-from", "127.0.0.1", "--trusted-proxies", "127.0.0.1",
			"--rules", "[preset: tracking, preset: nextjs, {match: {path: /news}, max-ttl: 1h}]")
	}
	all.waitHealthy()
	cache := blog{t, proxied, all}

	t.Log("Concurrent guests do not get a member's response, from a cold cache or a warm one.")
	for _, path := range []string{"/members", "/members/list.txt", "/archive"} {
		expectGuarded(t, proxied+path)
		expectGuarded(t, proxied+path)
	}

	visit := openBrowser(t)
	var visitors []nextVisitor
	for _, site := range []string{direct, proxied} {
		member := visit(site)
		member.do("log in", script(`document.cookie = "member=ann"`))
		visitors = append(visitors, nextVisitor{member, site, true}, nextVisitor{visit(site), site, false})
	}
	compare := func(price, release string) {
		for _, v := range visitors {
			v.tour(price, release)
		}
		send(t, "PURGE", "http://"+all[0].Proxy+"/news", "", ok) // only the public page needs that
		for _, v := range visitors {
			v.expect("/news", "Now only "+price, release)
		}
		cache.expect("/news", "Now only "+price)
		_, page := cache.get(all[0], "/")
		cache.expect(regexp.MustCompile(`/_next/static/[^"]+\.js`).FindString(page), "")
	}
	t.Log("Members and guests see their own pages. Scripts and the public page are hits.")
	compare("10", "first")

	t.Log("After revalidatePath, they see the new price.")
	send(t, http.MethodPost, proxied+"/api/price", "12", ok)
	compare("12", "first")

	t.Log("After a deployment, they get the new scripts.")
	app.deploy("second")
	compare("12", "second")

	t.Log("Redirects keep each visitor's tracking parameters.")
	for i, v := range visitors {
		query := fmt.Sprint("?size=2&utm_source=mail&gclid=", i)
		v.expectRedirect(v.site+"/offer"+query, v.site+"/price"+query)
		v.expectRedirect(v.site+"/news/"+query, v.site+"/news"+query)
	}

	t.Log("Only an editor sees the draft of a public page.")
	visit(proxied+"/api/draft").waitFor("main", "Secret draft")
	cache.expect("/news", "Now only 12")
}
