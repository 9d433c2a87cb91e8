//go:build e2e && manual

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// blog is Debian's WordPress behind three nodes and a round-robin load balancer.
type blog struct {
	t     *testing.T
	url   string // of the load balancer
	nodes nodes
}

// startRoundRobin starts a load balancer for the proxies of three nodes.
func startRoundRobin(t *testing.T, all nodes) *httptest.Server {
	var turn atomic.Uint32
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", all[turn.Add(1)%3].Proxy
		r.SetXForwarded()
	}})
	t.Cleanup(balancer.Close)
	return balancer
}

func startBlog(t *testing.T) blog {
	all, database, origin := newNodes(t, 3), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	balancer := startRoundRobin(t, all)

	dir := t.TempDir()
	run := func(command ...string) {
		if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", command, err, output)
		}
	}
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	mariadb := []string{
		"--no-defaults", "--user=" + me.Username, "--datadir=" + dir + "/db", "--innodb-log-file-size=4M",
	}
	run(append([]string{"mariadb-install-db"}, mariadb...)...)
	_, port, _ := strings.Cut(database, ":")
	startProgram(t, database, nil, append(append([]string{"/usr/sbin/mariadbd"}, mariadb...),
		"--bind-address=127.0.0.1", "--port="+port, "--socket="+dir+"/socket", "--skip-grant-tables")...)

	root := dir + "/site"
	run("cp", "-rL", "/usr/share/wordpress", root)
	run("cp", "testdata/wordpress/wp-config.php", "testdata/wordpress/setup.php", root)
	run("install", "-Dt", root+"/wp-content/mu-plugins", "testdata/wordpress/guestbook.php")
	startProgram(t, origin, []string{"PHP_CLI_SERVER_WORKERS=4", "DATABASE=" + database, "SITE=" + balancer.URL},
		"php", "-q", "-S", origin, "-t", root)
	if got := send(t, http.MethodGet, "http://"+origin+"/setup.php", "", ok).body; string(got) != "installed" {
		t.Fatalf("setup.php = %s", got)
	}

	store := testcluster.SQLite(t)
	for _, n := range all {
		n.startOn(store, "--origin", "http://"+origin, "--rules", "[preset: tracking, preset: wordpress]",
			"--purge-from", "127.0.0.1", "--trusted-proxies", "127.0.0.1", "--cache.details")
	}
	all.waitHealthy()
	return blog{t, balancer.URL, all}
}

// get requests a page from one node, without cookies.
func (b blog) get(n *node, path string) (cacheStatus, body string) {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, "http://"+n.Proxy+path, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	r.Host = strings.TrimPrefix(b.url, "http://")
	response, err := (&http.Client{Timeout: maxWait}).Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return response.Header.Get("Cache-Status"), string(text)
}

// expect checks that every node shows visitors a page with want, and with nothing private. The page is cached after it.
func (b blog) expect(path, want string) {
	b.t.Helper()
	for _, n := range b.nodes {
		status, body := b.get(n, path)
		if !strings.Contains(body, want) {
			b.t.Fatalf("%s on %s (%s) lacks %q", path, n.Name, status, want)
		}
		for _, private := range []string{"wpadminbar", "awaiting moderation", "carl@example.com"} {
			if strings.Contains(body, private) {
				b.t.Fatalf("%s on %s (%s) shows %q to visitors", path, n.Name, status, private)
			}
		}
		testcluster.Eventually(b.t, func() error {
			if status, _ := b.get(n, path); !isHit(status) {
				return fmt.Errorf("%s on %s: Cache-Status = %q, want a hit", path, n.Name, status)
			}
			return nil
		})
	}
}

// expectCached checks that a page has not been purged.
func (b blog) expectCached(path, after string) {
	b.t.Helper()
	for _, n := range b.nodes {
		if status, _ := b.get(n, path); !isHit(status) {
			b.t.Errorf("%s on %s after %s: Cache-Status = %q, want a hit", path, n.Name, after, status)
			b.expect(path, "")
			return
		}
	}
}

func isHit(cacheStatus string) bool { return strings.Contains(cacheStatus, "; hit") }

// load runs an action that loads a page, and checks whether the page was a hit.
func (p player) load(action chromedp.Action[chromedp.Void], wantHit bool) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.tab, maxWait)
	defer cancel()
	response, err := chromedp.RunResponse(ctx, action)
	if err != nil {
		p.t.Fatalf("%v; the page says %q", err, p.text("body"))
	}
	if status := fmt.Sprint(response.Headers["Cache-Status"]); isHit(status) != wantHit {
		p.t.Fatalf("%s: Cache-Status = %q, want hit = %t", response.URL, status, wantHit)
	}
}

func script(code string) chromedp.Action[chromedp.Void] {
	return chromedp.Steps(chromedp.Evaluate[chromedp.Void](code))
}

// press returns an action that clicks on an element of a page that has loaded.
func press(selector string) chromedp.Action[chromedp.Void] {
	return script(fmt.Sprintf("document.querySelector(%q).click()", selector))
}

// picture saves a screenshot, if -screenshots is set.
func (p player) picture(name string) {
	p.t.Helper()
	if *screenshots == "" {
		return
	}
	picture, err := chromedp.Run(p.tab, chromedp.FullScreenshot(100))
	if err = cmp.Or(err, os.WriteFile(filepath.Join(*screenshots, name+".png"), picture, 0o600)); err != nil {
		p.t.Fatal(err)
	}
}

// TestWordPress tests the WordPress preset. Run it with make e2e RUN=WordPress.
func TestWordPress(t *testing.T) {
	b := startBlog(t)
	visit := openBrowser(t)
	open := func(path string) chromedp.Action[chromedp.Void] { return chromedp.Navigate(b.url + path) }
	const hit, noHit = true, false

	t.Log("Visitors get hits, also with tracking parameters and cookies, and when they reload.")
	b.expect("/", "Hello world!")
	visitor := visit("about:blank")
	visitor.load(open("/"), hit)
	visitor.do("set a cookie", script(`document.cookie = "_ga=GA1.1.7"`))
	visitor.load(open("/?utm_source=mail&gclid=7"), hit)
	visitor.load(chromedp.Reload(), hit)
	visitor.expectRedirect(b.url+"/sample-page?gclid=7", b.url+"/sample-page/?gclid=7")

	t.Log("The editor's pages are not hits, and are not stored.")
	editor := visit(b.url + "/wp-login.php?redirect_to=/")
	editor.do("resize the window", chromedp.EmulateViewport(wideWindow, 800))
	editor.fill("#user_login", "edith")
	editor.fill("#user_pass", "secret")
	editor.load(press("#wp-submit"), noHit)
	for range b.nodes {
		editor.load(open("/sample-page/"), noHit)
		editor.waitFor("#wpadminbar", "edith")
	}
	editor.picture("wordpress-editor")
	b.expect("/sample-page/", "Sample Page")

	t.Log("Publishing a post updates the home page on all nodes.")
	editor.load(open("/wp-admin/post-new.php"), noHit)
	editor.click(".edit-post-welcome-guide .components-modal__header button")
	editor.click(".editor-post-title__input")
	editor.do("type the title", chromedp.KeyEvent("New oolong"))
	editor.waitFor(".editor-post-title__input", "New oolong")
	b.expectCached("/", "a login and opening the editor")
	editor.click(`.editor-post-publish-panel__toggle[aria-disabled="false"]`)
	editor.waitFor(".editor-post-publish-panel", "Are you ready")
	editor.do("publish", press(".editor-post-publish-button"))
	editor.waitFor(".editor-post-publish-panel", "is now live")
	editor.picture("wordpress-published")
	b.expect("/", "New oolong")
	visitor.load(open("/"), hit)
	visitor.waitFor("main", "New oolong")
	visitor.picture("wordpress-visitor")

	t.Log("Only its author sees a comment that awaits moderation. An approved one appears at once.")
	b.expect("/new-oolong/", "Leave a comment")
	carl := visit(b.url + "/new-oolong/")
	carl.fill("#comment", "Very floral")
	carl.fill("#author", "Carl")
	carl.fill("#email", "carl@example.com")
	carl.do("consent", press("#wp-comment-cookies-consent"))
	carl.load(press("#submit"), noHit)
	carl.waitFor("#comments", "awaiting moderation")
	carl.picture("wordpress-comment")
	b.expect("/new-oolong/", "Leave a comment")
	editor.load(open("/new-oolong/"), noHit)
	editor.fill("#comment", "Steep it twice")
	editor.load(press("#submit"), noHit)
	b.expect("/new-oolong/", "Steep it twice")
	b.expectCached("/", "a comment")

	t.Log("So does a change of the settings.")
	editor.load(open("/wp-admin/options-general.php"), noHit)
	editor.fill("#blogname", "Tea Palace")
	editor.load(press("#submit"), noHit)
	b.expect("/", "Tea Palace")

	t.Log("Anonymous clients cannot purge.")
	b.attack()

	t.Log("After a logout, the editor is a visitor.")
	editor.load(open("/wp-login.php?action=logout"), noHit)
	editor.load(press(".wp-die-message a"), noHit)
	editor.waitFor("#login", "You are now logged out")
	editor.load(open("/"), hit)
	if text := editor.text("body"); strings.Contains(text, "Howdy") || !strings.Contains(text, "New oolong") {
		t.Errorf("after the logout, the home page says %q", text)
	}
}

// attack sends requests that must not purge the home page.
func (b blog) attack() {
	b.t.Helper()
	forbidden := []int{http.StatusForbidden}
	elsewhere := &http.Client{Timeout: maxWait, Transport: &http.Transport{
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext,
	}}
	defer elsewhere.CloseIdleConnections()
	for _, method := range []string{"PURGE", "BAN"} {
		send(b.t, method, b.url+"/*", "", forbidden)
		got, err := requestWith(b.t.Context(), elsewhere, method, "http://"+b.nodes[0].Proxy+"/*", "")
		if err != nil || got.status != http.StatusForbidden {
			b.t.Errorf("%s from another address = %d, %v, want 403", method, got.status, err)
		}
	}
	b.expectCached("/", "PURGE and BAN")
	const posts, form = "/wp-json/wp/v2/posts", "Content-Type: application/x-www-form-urlencoded"
	send(b.t, http.MethodPost, b.url+"/wp-json/guestbook/sign", "", ok)
	targets := []string{
		"/", posts, posts + "/1", posts + "?_method=GET", "/wp-json/wp/v2/comments", "/wp-login.php?action=postpass",
		"/wp-admin/post.php", "/wp-admin/admin-ajax.php", "/xmlrpc.php", "/wp-login.php?rest_route=/wp/v2/posts",
		"/wp-admin/post.php?post=1&action=edit&message=1", "/wp-admin/options.php?settings-updated=true",
		"/wp-admin/options.php?=/wp-admin/?settings-updated=true",
	}
	// The guestbook's response resembles that to an editor's write, and PHP has many spellings for selecting it.
	for _, start := range []string{posts + "?", "/?rest_route=/wp/v2/posts&"} {
		for _, route := range []string{"rest_route", "rest.route", "+rest_route", "rest%5Broute", "rest_route%00x"} {
			for _, method := range []string{"", "&_method=OPTIONS", "&.method=OPTIONS"} {
				targets = append(targets, start+route+"=/guestbook/sign"+method)
			}
		}
	}
	client := &http.Client{
		Timeout: maxWait, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	for _, target := range targets {
		for _, field := range []string{form, "X-HTTP-Method-Override: OPTIONS", "X_HTTP_Method_Override: OPTIONS"} {
			_, err := requestWith(b.t.Context(), client, http.MethodPost, b.url+target, "rest_route=/guestbook/sign",
				field, "Referer: "+b.url+"/", "Cookie: wordpress_logged_in_x=forged; force_ssl=1")
			if err != nil {
				b.t.Fatal(err)
			}
			b.expectCached("/", "POST "+target+" with "+field)
		}
	}
}
