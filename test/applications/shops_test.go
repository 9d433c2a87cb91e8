//go:build e2e

package applications

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestShops runs the shops in examples. They have the same paths and element IDs.
func TestShops(t *testing.T) {
	for _, shop := range []Application{
		{"tomcat", "haproxy", tomcatShop}, {"express", "haproxy", expressShop}, {"django", "haproxy", djangoShop},
	} {
		t.Run(shop.Name, func(t *testing.T) {
			s := startSite(t, shop, "non-sticky")
			t.Run("Browsing", func(t *testing.T) { testShopBrowsing(t, s) })
			t.Run("ConcurrentAdds", func(t *testing.T) { testShopConcurrentAdds(t, s) })
			t.Run("Login", func(t *testing.T) { testShopLogin(t, s) })
			t.Run("Cookies", func(t *testing.T) { testShopCookies(t, s) })
			t.Run("Logout", func(t *testing.T) { testShopLogout(t, s) })
			t.Run("Clicks", func(t *testing.T) { testShopClicks(t, s) })
			t.Run("BadForms", func(t *testing.T) { testShopBadForms(t, s) })
			if shop.Name != "tomcat" {
				t.Run("Prices", func(t *testing.T) { testShopPrices(t, s, shop.Name) })
			}
			t.Run("GracefulStop", func(t *testing.T) { testShopGracefulStop(t, s) })
			t.Run("Outage", func(t *testing.T) { testShopOutage(t, s) })
		})
	}
}

// tomcatShop follows the shop's README.
func tomcatShop(t testing.TB, s *Server) *exec.Cmd {
	// After a change of version, Maven might still find the old client in its local repository.
	version := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(find(t, clientJar)), "klatch-tomcat-"), ".jar")
	if pom, err := os.ReadFile(find(t, "examples/tomcat/pom.xml")); !strings.Contains(string(pom), ">"+version+"<") {
		t.Fatalf("the shop's pom.xml lacks the client's version %s (error %v)", version, err)
	}
	home, base := testcluster.Binary(t, "java/tomcat"), t.TempDir()
	testcluster.Output(t, exec.Command(home+"/bin/makebase.sh", base))
	for dir, file := range map[string]string{
		"lib": clientJar, "webapps": "examples/tomcat/target/ROOT", "conf": "examples/tomcat/server.xml",
	} {
		testcluster.Output(t, exec.Command("cp", "-R", find(t, file), filepath.Join(base, dir)))
	}
	cmd := exec.Command(home+"/bin/catalina.sh", "run")
	cmd.Env = append(cmd.Environ(), "SHOP_SERVER="+s.Name, "CATALINA_BASE="+base,
		"CATALINA_OPTS=-Dshop.address=127.0.0.1 -Dshop.port="+testcluster.Port(s.Address))
	return cmd
}

func expressShop(t testing.TB, s *Server) *exec.Cmd {
	cmd := exec.Command("node", "shop.js")
	cmd.Dir = find(t, "examples/express")
	cmd.Env = append(cmd.Environ(), "SHOP_SERVER="+s.Name, "PORT="+testcluster.Port(s.Address))
	return cmd
}

func djangoShop(t testing.TB, s *Server) *exec.Cmd {
	cmd := exec.Command(testcluster.Binary(t, "python/bin/python"), "-m", "gunicorn", "--bind", s.Address)
	cmd.Dir = find(t, "examples/django")
	cmd.Env = append(cmd.Environ(), "SHOP_SERVER="+s.Name, "PYTHONPATH="+find(t, "clients/python"))
	return cmd
}

// customer returns a browser that has opened the shop, and has Django's CSRF token if there is one.
func (s *site) customer(t *testing.T) browser {
	t.Helper()
	b := s.browser(t)
	b.header = http.Header{}
	body := b.at(0).want(http.StatusOK, "GET /").body
	if token := regexp.MustCompile(`"csrfmiddlewaretoken" value="(\w+)"`).FindStringSubmatch(body); token != nil {
		b.header.Set("X-CSRFToken", token[1])
	}
	return b
}

func (b browser) trySubmit(path, form string) page { return read(b.send("POST "+path, form)) }

func (b browser) submit(path, form string) {
	b.t.Helper()
	b.trySubmit(path, form).want(b.t, http.StatusFound)
}

// text returns the text that an element begins with, or "" if the page has no such element.
func (p page) text(id string) string {
	if match := regexp.MustCompile(`id="` + id + `"[^>]*>([^<]*)`).FindStringSubmatch(p.body); match != nil {
		return html.UnescapeString(match[1])
	}
	return ""
}

// wantText checks an element of the shop's page on all running servers.
func (b browser) wantText(id, want string) {
	b.t.Helper()
	for i, server := range b.site.servers {
		if server.Exited() {
			continue
		}
		if got := b.clone().at(i).want(http.StatusOK, "GET /").text(id); got != want {
			b.t.Errorf("#%s on %s = %q, want %q", id, server.Name, got, want)
		}
	}
}

func testShopBrowsing(t *testing.T, s *site) {
	// Each shop has its own copy, so that its directory is complete.
	style, err := os.ReadFile(find(t, "examples/tomcat/src/main/webapp/shop.css"))
	check(t, err)
	user := s.customer(t)
	user.submit("/login", "user="+s.newUser())
	calls := s.network.record(func() {
		for i, server := range s.servers {
			p := s.browser(t).at(i).want(http.StatusOK, "GET /")
			if shown, sent := p.text("server"), p.header.Get("X-Served-By"); shown != server.Name || sent != shown {
				t.Errorf("#server = %q, X-Served-By = %q, want %q", shown, sent, server.Name)
			}
		}
		for _, b := range []browser{s.browser(t), user} {
			b.want(http.StatusOK, "GET /readyz")
			if b.want(http.StatusOK, "GET /shop.css").body != string(style) {
				t.Error("shop.css differs from that of the Tomcat shop")
			}
		}
	})
	if calls = slices.DeleteFunc(calls, isForPrices); len(calls) > 0 {
		t.Errorf("requests that need no session made %d calls, want none", len(calls))
	}
}

const (
	cachePaths    = "/v1/application-caches/"
	documentPaths = "/v1/documents/" // the shops' database
)

func isForPrices(c call) bool {
	return strings.HasPrefix(c.path, cachePaths) || strings.HasPrefix(c.path, documentPaths)
}

// A changed price shows at once on both servers, and is loaded once. Without its database, the shop shows no old price.
func testShopPrices(t *testing.T, s *site, shop string) {
	setPrice := func(euros int) {
		cmd := exec.Command("node", "set-price.js", "cocoa", fmt.Sprint(euros))
		if shop == "django" {
			cmd = exec.Command(testcluster.Binary(t, "python/bin/python"), "set_price.py", "cocoa", fmt.Sprint(euros))
		}
		cmd.Dir = find(t, "examples/"+shop)
		cmd.Env = append(cmd.Environ(), s.env...)
		cmd.Env = append(cmd.Env, "PYTHONPATH="+find(t, "clients/python"))
		testcluster.Output(t, cmd)
	}
	b := s.customer(t)
	b.submit("/cart/add", "item=cocoa")
	b.wantText("price-cocoa", "€4")
	for euros := 5; euros <= 7; euros++ {
		setPrice(euros)
		calls := s.network.record(func() {
			b.wantText("price-cocoa", fmt.Sprint("€", euros))
			b.wantText("total", fmt.Sprint("€", euros))
		})
		loads := slices.DeleteFunc(calls, func(c call) bool { return !strings.HasPrefix(c.path, documentPaths) })
		if len(loads) != 1 {
			t.Errorf("the servers loaded %d prices after a change, want 1", len(loads))
		}
	}

	calls := s.network.record(func() { s.browser(t).wantText("price-cocoa", "€7") })
	if len(calls) != len(s.servers) {
		t.Errorf("%d pages with cached prices made %d calls, want one each", len(s.servers), len(calls))
	}

	setPrice(8)
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasPrefix(r.URL.Path, documentPaths) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		node.ServeHTTP(w, r)
	})
	b.wantText("price-cocoa", "unavailable")
	b.wantText("total", "unavailable")
	b.wantText("price-tea", "€3")
	s.network.intercept(t, nil)
	b.wantText("price-cocoa", "€8")
}

func testShopConcurrentAdds(t *testing.T, s *site) {
	b := s.customer(t)
	b.submit("/cart/add", "item=cake")
	var adding sync.WaitGroup
	for i := range concurrency {
		adding.Go(func() {
			if p := b.at(i%2).trySubmit("/cart/add", "item=tea"); p.status != http.StatusFound {
				t.Errorf("%s, want a redirect", p.summary)
			}
		})
	}
	adding.Wait()
	b.submit("/cart/remove", "item=cake")
	b.submit("/cart/remove", "item=cake") // from a stale tab
	b.wantText("quantity-cake", "")
	b.wantText("quantity-tea", fmt.Sprint(concurrency))
	b.wantText("cart-count", fmt.Sprint(concurrency))
	b.wantText("total", fmt.Sprint("€", 3*concurrency))
}

// A login keeps the cart, escapes the name, and gives nothing to someone who knows the earlier cookie.
func testShopLogin(t *testing.T, s *site) {
	for _, name := range []string{`<script>"Zoë" &amp; ${1}/../?`, ".."} {
		b := s.customer(t)
		b.submit("/cart/add", "item=tea")
		attacker := b.clone()
		b.submit("/login", "user="+url.QueryEscape(name))
		b.wantText("user", name)
		b.wantText("cart-count", "1")
		b.wantText("device-count", "1")
		attacker.wantText("user", "")

		other := s.newUser()
		b.submit("/login", "user="+other) // from a stale tab
		b.wantText("user", other)
		b.wantText("device-count", "1")
	}
}

// The request is that of a load balancer that terminates TLS.
func testShopCookies(t *testing.T, s *site) {
	b := s.customer(t).at(0)
	b.header.Set("X-Forwarded-Proto", "https")
	b.header.Set("Origin", "https://"+s.servers[0].Address)
	lines := b.trySubmit("/cart/add", "item=tea").want(t, http.StatusFound).header.Values("Set-Cookie")
	if len(lines) != 2 {
		t.Errorf("cookies = %q, want the session's and its version", lines)
	}
	for _, line := range lines {
		cookie, err := http.ParseSetCookie(line)
		check(t, err)
		if !cookie.Secure || !cookie.HttpOnly || cookie.SameSite != http.SameSiteLaxMode {
			t.Errorf("cookie = %s, want Secure, HttpOnly and SameSite=Lax", line)
		}
	}
}

func testShopLogout(t *testing.T, s *site) {
	login := func(user string) browser {
		b := s.customer(t)
		b.submit("/login", "user="+user)
		b.wantText("user", user) // fills any caches
		return b
	}
	laptop, phone, tablet, bystander := login("ann"), login("ann"), login("ann"), login("bob")
	laptop.wantText("device-count", "3")

	thief := tablet.clone()
	tablet.submit("/logout", "")
	thief.wantText("user", "")
	laptop.wantText("device-count", "2")

	thief = laptop.clone()
	laptop.submit("/logout-everywhere", "")
	for _, b := range []browser{laptop, phone, thief} {
		b.wantText("user", "")
	}
	bystander.wantText("user", "bob")

	phone.submit("/logout-everywhere", "") // from a stale tab
	phone.submit("/logout", "")
	laptop.submit("/login", "user=ann")
	laptop.wantText("device-count", "1")
}

func testShopBadForms(t *testing.T, s *site) {
	b, user := s.customer(t), s.newUser()
	b.submit("/login", "user="+user)
	for _, form := range []string{"", "user=+&item=__proto__", "user=" + strings.Repeat("x", 65)} {
		b.trySubmit("/login", form).want(t, http.StatusBadRequest)
		b.trySubmit("/cart/add", form).want(t, http.StatusBadRequest)
	}
	for _, path := range []string{"/login", "/logout", "/logout-everywhere", "/cart/add", "/cart/remove"} {
		const form = "user=eve&item=tea"
		b.try("GET "+path+"?"+form).want(t, http.StatusNotFound, http.StatusMethodNotAllowed)
		for _, origin := range []string{"https://evil.example", "http://127.0.0.1:1", "null"} {
			b.header.Set("Origin", origin)
			b.trySubmit(path, form).want(t, http.StatusForbidden)
		}
	}
	b.wantText("user", user)
	b.wantText("cart-count", "0")
}

// The second server gets SIGTERM while it saves a cart, and stays down.
func testShopGracefulStop(t *testing.T, s *site) {
	b, server, g := s.customer(t), s.servers[1], s.newGate(t)
	b.submit("/cart/add", "item=tea")
	reached := sync.OnceFunc(func() { close(g.reached) })
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		reached()
		<-g.opened
		node.ServeHTTP(w, r)
	})
	response := make(chan page, 1)
	go func() { response <- b.at(1).trySubmit("/cart/add", "item=tea") }()
	select {
	case <-g.reached:
	case p := <-response:
		t.Fatalf("%s, want it to wait for the node", p.summary)
	}
	server.Signal(syscall.SIGTERM)
	testkit.WaitFor(t, testcluster.Timeout, "the server to stop accepting requests", func() bool {
		client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		return read(client.Get("http://"+server.Address+"/readyz")).status != http.StatusOK
	})
	g.open()
	(<-response).want(t, http.StatusFound)
	testkit.WaitFor(t, testcluster.Timeout, "the server to exit", server.Exited)
	b.wantText("cart-count", "2")
}

// The outage first affects only the calls about users, which the shop makes itself, and then all calls.
func testShopOutage(t *testing.T, s *site) {
	b := s.customer(t).at(0)
	b.submit("/login", "user="+s.newUser())
	b.submit("/cart/add", "item=tea")
	failCalls := func(prefix string) {
		s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			if !strings.HasPrefix(r.URL.Path, prefix) {
				node.ServeHTTP(w, r)
				return
			}
			// Clients give up on this error after two attempts.
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"type": "urn:klatch:error:store-partial"}`)
		})
	}
	failCalls("/v1/users/")
	b.wantText("cart-count", "1")
	b.wantText("device-count", "unavailable")
	b.trySubmit("/logout-everywhere", "").wantOutagePage(t)

	failCalls("/")
	b.try("GET /").wantOutagePage(t)
	s.customer(t).at(0).trySubmit("/cart/add", "item=tea").wantOutagePage(t)
	b.want(http.StatusOK, "GET /readyz")
	b.want(http.StatusOK, "GET /shop.css")
	s.network.intercept(t, nil)
	b.wantText("cart-count", "1")
}

func (p page) wantOutagePage(t *testing.T) {
	t.Helper()
	p.want(t, http.StatusServiceUnavailable)
	if !strings.Contains(p.body, `id="error"`) || !strings.HasPrefix(p.header.Get("Content-Type"), "text/html") {
		t.Errorf("%s, want the shop's error page as HTML", p.summary)
	}
}
