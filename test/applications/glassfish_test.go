//go:build e2e

package applications

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// withoutKlatch changes glassfish-web.xml so that GlassFish keeps the sessions itself.
var withoutKlatch = []string{`persistence-type="klatch"`, `persistence-type="memory"`}

// withoutFormLogin removes the login from the shop's web.xml.
var withoutFormLogin = []string{"<login-config>", "<!--", "</login-config>", "-->"}

// atRoot has GlassFish deploy a WAR at "/".
var atRoot = []string{"<session-config>", "<context-root>/</context-root><session-config>"}

const jakartaLogin = "WEB-INF/classes/application/Login.class"

var jakartaSecurity = map[string]string{jakartaLogin: "bin/applications/glassfish/extras/" + jakartaLogin}

// TestGlassFishShop runs a WAR without Spring, which has a CDI bean in the session, a Faces form and a form login.
func TestGlassFishShop(t *testing.T) {
	for _, mode := range []string{"sticky", "non-sticky"} {
		t.Run(mode, func(t *testing.T) {
			s := startSite(t, Application{GlassFish.Name, GlassFish.Balancer, shopCommand}, mode)
			t.Run("FormLogin", func(t *testing.T) { testFormLogin(t, s) })
			t.Run("RevocationDuringLogin", func(t *testing.T) { testRevocationDuringLogin(t, s) })
			t.Run("NoPasswordIsStored", func(t *testing.T) { testNoPasswordIsStored(t, s) })
			t.Run("NoCredentialsAreStored", func(t *testing.T) { testNoCredentialsAreStored(t, s) })
			t.Run("Cookies", func(t *testing.T) { testGlassFishCookies(t, s) })
			t.Run("Saves", func(t *testing.T) { testGlassFishSaves(t, s) })
			t.Run("FailedSaves", func(t *testing.T) { testGlassFishFailedSaves(t, s) })
			t.Run("Timeout", func(t *testing.T) { testBeanIsDestroyedAfterTimeout(t, s) })
			t.Run("Chromium", func(t *testing.T) { testFacesInChromium(t, s) })
		})
	}
	t.Run("JakartaSecurity", func(t *testing.T) {
		shop := webApp{name: "shop", changes: withoutFormLogin, files: jakartaSecurity}
		s := startSite(t, glassFishWith(shop), "non-sticky")
		b := s.member(t)
		for server := range s.servers {
			b.at(server).wantBody("GET /members/do/echo", "GET "+b.user+" ")
			b.at(server).wantBody("GET /do/devices?"+b.user, "1")
		}
		b.at(0).wantBody("POST /do/revoke?"+b.user, "")
		b.at(1).wantLoginForm()
		testRevocationDuringLogin(t, s)
		testNoCredentialsAreStored(t, s)
	})
}

// shopCommand gives the second server the shop's next release, which has one more bean, as in a rolling deployment.
func shopCommand(t testing.TB, s *Server) *exec.Cmd {
	shop := webApp{name: "shop"}
	if s.Name == "n2" {
		const bean = "WEB-INF/classes/application/Bookmarks.class"
		shop.files = map[string]string{bean: "bin/applications/glassfish/extras/" + bean}
	}
	return glassFishWith(shop).Command(t, s)
}

func (b browser) wantBody(request, want string) page {
	b.t.Helper()
	p := b.want(http.StatusOK, request)
	if p.body != want {
		b.t.Errorf("%s, want %q", p.summary, want)
	}
	return p
}

func (b browser) wantLoginForm() {
	b.t.Helper()
	if p := b.want(http.StatusOK, "GET /members/do/echo"); !strings.Contains(p.body, "j_security_check") {
		b.t.Errorf("%s, want the login form", p.summary)
	}
}

// submitLogin sends the login form, but does not follow the redirect.
func (b browser) submitLogin() browser {
	b.t.Helper()
	b.user = b.site.newUser()
	b.submit("/j_security_check", "j_password=secret&j_username="+b.user)
	return b
}

// member returns a browser that has logged in to the shop. Each step of the login has reached another server.
func (s *site) member(t *testing.T) browser {
	t.Helper()
	b := s.browser(t)
	b.at(0).wantLoginForm()
	b = b.at(1).submitLogin()
	b.at(0).wantBody("GET /members/do/echo", "GET "+b.user+" ")
	return b
}

func testFormLogin(t *testing.T, s *site) {
	b := s.browser(t)
	b.at(0).trySubmit("/members/do/echo", "order=tea").want(t, http.StatusOK)
	guest := b.clone()
	b = b.at(1).submitLogin()
	guest.at(0).try("GET /members/do/echo") // the ID from before the login must not complete it
	b.at(0).wantBody("GET /members/do/echo", "POST "+b.user+" order=tea")
	b.at(1).wantBody("GET /do/devices?"+b.user, "1")

	b.at(1).wantBody("POST /do/logout", "")
	b.at(0).wantBody("GET /do/devices?"+b.user, "0")
	b.at(0).wantLoginForm()
	b.at(1).wantLoginForm() // GlassFish's own manager would now complete a login that has interrupted no request

	direct := s.browser(t).at(0).submitLogin()
	direct.at(1).wantBody("POST /do/logout", "")
	direct.at(0).wantLoginForm()
	direct.at(1).wantLoginForm()
}

// GlassFish completes a login only in the request after j_security_check, which a thief could put off.
func testRevocationDuringLogin(t *testing.T, s *site) {
	for _, hides := range []bool{false, true} {
		thief := s.browser(t)
		thief.at(0).wantLoginForm()
		thief = thief.at(0).submitLogin()
		if hides {
			thief.at(1).wantBody("POST /do/logout", "")
		}
		s.browser(t).at(1).wantBody("POST /do/revoke?"+thief.user, "")
		thief.at(0).wantLoginForm()
	}
}

// bodiesSent returns what the servers send to the nodes while visit runs.
func bodiesSent(t *testing.T, s *site, visit func()) string {
	var mu sync.Mutex
	var sent []byte
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		body, _ := io.ReadAll(r.Body) // the node reports a broken body
		r.Body = io.NopCloser(bytes.NewReader(body))
		mu.Lock()
		sent = append(sent, body...)
		mu.Unlock()
		node.ServeHTTP(w, r)
	})
	visit()

	mu.Lock()
	defer mu.Unlock()
	return string(sent)
}

func testNoPasswordIsStored(t *testing.T, s *site) {
	text := bodiesSent(t, s, func() { s.member(t) })
	const asChars, asString = "\x00s\x00e\x00c\x00r\x00e\x00t", "\x00\x06secret" // in Java's serialization
	if !strings.Contains(text, "WebPrincipal") || strings.Contains(text, asChars) || strings.Contains(text, asString) {
		t.Errorf("the nodes got %q, want the principal without its password", text)
	}
}

// The session keeps the request that the login has interrupted.
func testNoCredentialsAreStored(t *testing.T, s *site) {
	created := s.browser(t).at(0).wantBody("POST /do/add", "1")
	id := regexp.MustCompile(`JSESSIONID=(\w+)`).FindStringSubmatch(strings.Join(created.header["Set-Cookie"], "\n"))[1]
	text := bodiesSent(t, s, func() {
		request, err := http.NewRequest(http.MethodGet, "http://"+s.servers[1].Address+"/members/do/echo", nil)
		check(t, err)
		request.Header.Set("Cookie", "theme=midnight; JSESSIONID="+id)
		request.Header.Set("Authorization", "Bearer opensesame")
		response, err := http.DefaultTransport.RoundTrip(request)
		check(t, err)
		_, err = io.Copy(io.Discard, response.Body)
		check(t, errors.Join(err, response.Body.Close()))
	})
	if !strings.Contains(text, "midnight") || strings.Contains(text, id) || strings.Contains(text, "opensesame") {
		t.Errorf("the nodes got %q, want the request without the session's ID %s and the token", text, id)
	}
}

// With a jvmRoute, GlassFish itself sets the session cookie in every response.
func testGlassFishCookies(t *testing.T, s *site) {
	setCookies := func(p page) string { return strings.Join(p.header["Set-Cookie"], "\n") }
	b := s.browser(t)
	first := setCookies(b.at(0).wantBody("POST /do/add", "1"))
	if !regexp.MustCompile(`(?m)^JSESSIONID.v=\d+; Max-Age=3600;.*HttpOnly`).MatchString(first) {
		t.Errorf("Set-Cookie = %q, want a version cookie with the session cookie's attributes", first)
	}
	if got := setCookies(b.at(0).wantBody("GET /do/get", "null")); strings.Contains(got, "JSESSIONID=") {
		t.Errorf("Set-Cookie = %q, want no session cookie from the same server", got)
	}
	got := setCookies(b.at(1).wantBody("GET /do/get", "null"))
	if want := s.mode == "sticky"; strings.Contains(got, ".n2;") != want {
		t.Errorf("Set-Cookie = %q, want the other server's route: %t", got, want)
	}
}

func testGlassFishSaves(t *testing.T, s *site) {
	b := s.browser(t)
	for i := range 4 {
		b.at(i%2).wantBody("POST /do/add", fmt.Sprint(i+1))
	}
	b.at(0).wantBody("POST /do/keepPool", "")
	b.at(1).wantBody("GET /do/pool", "true")
	for _, how := range []string{"async", "restart"} {
		for _, b := range []browser{b, s.browser(t)} {
			b.at(0).wantBody("POST /do/"+how+"?"+how, "")
			b.at(1).wantBody("GET /do/get", how)
		}
	}

	// The handler changes the session after its response has begun, closes the response, and then waits.
	gate := s.newGate(t)
	defer gate.open()
	b.at(0).want(http.StatusOK, "GET /do/close?"+gate.id)
	b.at(1).wantBody("GET /do/get", gate.id)
}

func testGlassFishFailedSaves(t *testing.T, s *site) {
	b := s.browser(t).at(0)
	b.wantBody("POST /do/async?kept", "")
	for _, request := range []string{
		"unserializable?bytes", "unserializable?text", "unserializable?flush", "unserializable?close",
		"unserializable?redirect", "stateful",
	} {
		if p := b.want(http.StatusInternalServerError, "POST /do/"+request); p.body != "<p>Sorry.</p>\n" {
			t.Errorf("%s, want only the application's error page", p.summary)
		}
		b.wantBody("GET /do/get", "kept")
	}
	s.servers[0].WaitLog("the stateful bean Wizard")
}

func testBeanIsDestroyedAfterTimeout(t *testing.T, s *site) {
	const items = 7
	b := s.browser(t)
	for i := range items {
		b.at(i%2).wantBody("POST /do/add", fmt.Sprint(i+1))
	}
	b.at(0).wantBody("POST /do/timeout?1", "")
	testcluster.Eventually(t, func() error {
		logs := s.servers[0].Log() + s.servers[1].Log()
		if got := strings.Count(logs, fmt.Sprint("discarded a cart of ", items)); got != 1 {
			return fmt.Errorf("@PreDestroy has run %d times, want once", got)
		}
		return nil
	})
}

// testFacesInChromium kills each server in turn while its form is open, and then logs out.
func testFacesInChromium(t *testing.T, s *site) {
	v := &shopVisit{t: t, site: s, user: s.newUser(), tab: startChromium(t)}
	check(t, chromedp.Do(v.tab, chromedp.Navigate(s.url+"/members/cart.xhtml")))
	v.nextPage()
	v.run(fmt.Sprintf(`login.j_username.value = %q; login.j_password.value = "secret"; login.submit()`, v.user))
	page := v.wantShop(v.user)

	items := 0
	add := func() {
		t.Helper()
		items++
		v.run(`document.querySelector("#add").click()`)
		if page = v.wantShop(v.user); page.Cart != fmt.Sprint(items) {
			t.Fatalf("got %+v, want %d items", page, items)
		}
	}
	add()
	add()
	for i, server := range s.servers {
		// Only the other server is left, so the form that is open now goes to that one.
		server.Kill()
		add()
		if page.Server == server.Name {
			t.Fatalf("got %+v from the killed server", page)
		}
		s.application.StartServer(t, s.servers[i], s.env...)
		s.waitUntilBalanced(t)
		add()
	}

	// A thief has the cookies, and keeps a WebSocket and an event stream open on the first server.
	thief := v.copyCookies()
	events, err := thief.at(0).send("GET /members/do/events", "")
	check(t, err)
	defer events.Body.Close()
	socket, stop := chromedp.NewContext(v.tab)
	defer stop()
	other := &shopVisit{t: t, tab: socket}
	check(t, chromedp.Do(socket, chromedp.Navigate("http://"+s.servers[0].Address+"/login.html")))
	other.run(`window.socket = new WebSocket("/members/socket")`)
	other.waitFor("socket.readyState == WebSocket.OPEN")

	v.run(fmt.Sprintf(`form.action = "http://%s/members/cart.xhtml"; logout.click()`, s.servers[1].Address))
	if page = v.nextPage(); !strings.Contains(page.Text, "Log in") {
		t.Errorf("got %+v after the logout, want the login form", page)
	}
	for server := range s.servers {
		thief.clone().at(server).wantLoginForm()
	}
	other.waitFor("socket.readyState == WebSocket.CLOSED")
	if _, err := io.ReadAll(events.Body); err == nil || strings.Contains(err.Error(), "Timeout") {
		t.Errorf("the event stream ended with %v, want a closed connection", err)
	}
}

// waitUntilBalanced waits until the load balancer sends new visitors to both servers.
func (s *site) waitUntilBalanced(t *testing.T) {
	served := map[string]bool{}
	testcluster.Eventually(t, func() error {
		if p := s.browser(t).try("GET /do/server"); p.status == http.StatusOK {
			served[p.body] = true
		}
		if len(served) < len(s.servers) {
			return fmt.Errorf("only %v have served a request", served)
		}
		return nil
	})
}

// copyCookies returns a browser with the cookies that Chromium sends.
func (v *shopVisit) copyCookies() browser {
	v.run(`fetch("/do/cookies").then(response => response.text()).then(text => window.cookies = text)`)
	v.waitFor("!!window.cookies")
	header, err := chromedp.Run(v.tab, chromedp.Evaluate[string]("cookies"))
	check(v.t, err)
	cookies, err := http.ParseCookie(header)
	check(v.t, err)
	return v.site.browser(v.t, cookies...)
}

func (v *shopVisit) waitFor(condition string) {
	v.t.Helper()
	testkit.WaitFor(v.t, testcluster.Timeout, condition, func() bool {
		holds, err := chromedp.Run(v.tab, chromedp.Evaluate[bool](condition))
		return err == nil && holds
	})
}

// TestGlassFishBench runs klatch bench sessions through Apache, on two servers, three nodes and simulated Couchbase.
// Each session has two threads. With "locked", all their requests take the session's lock.
func TestGlassFishBench(t *testing.T) {
	for _, mode := range []string{"sticky", "non-sticky"} {
		for name, lockPaths := range map[string]string{"default": "/locked", "locked": "/app"} {
			t.Run(mode+"/"+name, func(t *testing.T) {
				routes := webApp{name: "routes", changes: []string{`"/locked"`, `"` + lockPaths + `"`}}
				s := &site{application: glassFishWith(routes), mode: mode}
				s.start(t, map[string]string{
					"store.url":  testcluster.StartCouchbase(t).URL,
					"store.user": "Administrator", "store.password": "password",
				})
				// The servlet begins only when it has the lock, so the load balancer says when a request has come.
				url := testcluster.StartBalancer(t, "apache", []string{s.servers[0].Address, s.servers[1].Address},
					"ProxyPreserveHost on", "ProxyPreserveHost on\nRequestHeader set Came %t")[mode]
				benchSessions(t, s, url, 2) // warms the JVMs up
				t.Log(benchSessions(t, s, url, 5))
			})
		}
	}
}

// benchSessions fails the test after any error, such as a lost update. It returns the times.
func benchSessions(t *testing.T, s *site, url string, sessionsPerThread int) string {
	const threads, children, operations = 8, 2, 20
	output := s.nodes[0].Run("bench", "sessions", "-b", url, "-o", "json", "-a", "20", "-s", "100", "-ts", "100",
		"-t", fmt.Sprint(threads), "-ct", fmt.Sprint(children), "-i", fmt.Sprint(sessionsPerThread),
		"-ci", fmt.Sprint(operations))
	type times struct {
		Count int
		Mean  float64 `json:"mean_ms"`
		P50   float64 `json:"p50_ms"`
		Max   float64 `json:"max_ms"`
	}
	var report struct {
		Errors          int
		Operations      map[string]times
		WaitsBeyondWork times
	}
	check(t, json.Unmarshal([]byte(output), &report))
	got := report.Operations["REFRESH"].Count + report.Operations["UPDATE"].Count
	if want := threads * children * sessionsPerThread * operations; report.Errors != 0 || got != want {
		t.Errorf("got %s, want %d refreshes and updates without an error", output, want)
	}
	return fmt.Sprintf("in milliseconds: %+v", report)
}

// TestGlassFishRefused deploys applications that must not start, one after the other on one server.
func TestGlassFishRefused(t *testing.T) {
	const name = `<property name="application" value="test"/>`
	property := func(name, value string) webApp {
		const end = "</manager-properties>"
		added := fmt.Sprintf("<property name=%q value=%q/>", name, value)
		return webApp{name: "routes", changes: []string{`"test"`, `"other"`, end, added + end}}
	}
	server := startAutodeploy(t)
	server.deploy(webApp{name: "routes"}, "first", `application "test" at server/first`)
	for i, refused := range []struct {
		app    webApp
		reason string
	}{
		{webApp{name: "routes"}, `are both named "test"`},
		{property("lockPath", "/cart"), "unknown property in <manager-properties>: lockPath"},
		{property("timeout", "soon"), `timeout must be a whole number, not "soon"`},
		{property("noLockPaths", "*.pdf"), "noLockPaths must be plain prefixes"},
		{property("sessionAttributeNameFilter", "("), "sessionAttributeNameFilter: Unclosed group"},
		{property("token", "${token}"), "token has a ${placeholder}"},
		{webApp{name: "routes", changes: []string{name, "", "</session-manager>",
			`</session-manager><session-properties><property name="lockPaths" value="/"/></session-properties>`,
		}}, "unknown property in <session-properties>: lockPaths"},
		{property("maxSessions", "5"), "unknown property in <manager-properties>: maxSessions"},
		{webApp{name: "routes", changes: append([]string{name, ""}, atRoot...)}, "a root application needs a name"},
		{webApp{name: "routes", changes: []string{
			name, "", "</session-config>", `</session-config><property name="reuseSessionID" value="true"/>`,
		}}, "reuseSessionID is not supported"},
	} {
		server.deploy(refused.app, fmt.Sprint("refused", i), "klatch: .*"+regexp.QuoteMeta(refused.reason))
		server.wantUndeployed(fmt.Sprint("refused", i))
	}
	server.deploy(webApp{name: "routes", changes: []string{name, ""}}, "second", `application "/second" at`)

	// An undeployment frees the name, and leaves the sessions in klatch.
	b := server.site.browser(t).at(0)
	b.want(http.StatusCreated, "POST /first/app")
	check(t, os.Remove(filepath.Join(server.folder, "first.war")))
	server.waitForMarker("first.war_undeployed")
	server.deploy(webApp{name: "routes"}, "third", `application "test" at server/third`)
	server.wantSessionOf("test")
}

// TestGlassFishSpringSession runs Spring Session without Spring Boot, with the jars that its guide names.
func TestGlassFishSpringSession(t *testing.T) {
	const classes = "WEB-INF/classes/application/"
	const stock = "shop/" + classes + "Stock.class" // a bean turns CDI on
	withSpring := func(changes []string, files ...string) webApp {
		app := webApp{name: "routes", changes: slices.Concat(changes, withoutKlatch), files: map[string]string{
			"WEB-INF/lib/klatch.jar":            clientJar,
			"WEB-INF/classes/klatch.properties": "test/applications/glassfish/spring/klatch.properties",
		}}
		for _, class := range []string{"SessionInitializer", "SessionInitializer$SessionConfiguration"} {
			files = append(files, "spring/"+classes+class+".class")
		}
		for _, file := range files {
			app.files[classes+filepath.Base(file)] = "bin/applications/glassfish/" + file
		}
		for _, jar := range jarsInGuide(t) {
			app.files["WEB-INF/lib/"+jar+".jar"] = "bin/spring-session/jetty3/" + jar + "-[0-9]*.jar"
		}
		return app
	}
	server := startAutodeploy(t)
	withCDI := []string{` metadata-complete="true"`, ""}
	server.deploy(withSpring(slices.Concat(withCDI, atRoot), stock), "plain", "plain was successfully deployed")
	b := server.site.browser(t).at(0)
	b.want(http.StatusCreated, "POST /app")
	b.want(http.StatusOK, "GET /app")
	server.wantSessionOf("spring")

	formLogin := []string{"<security-role>", "<login-config><auth-method>FORM</auth-method><form-login-config>" +
		"<form-login-page>/a</form-login-page><form-error-page>/b</form-error-page></form-login-config>" +
		"</login-config><security-role>"}
	for name, refused := range map[string]struct {
		app    webApp
		reason string
	}{
		"form":     {withSpring(slices.Concat(withCDI, formLogin), stock), "the container's login FORM"},
		"bean":     {withSpring(withCDI, stock, "shop/"+classes+"Cart.class"), "CDI bean application.Cart"},
		"security": {withSpring(withCDI, "extras/"+jakartaLogin), "Jakarta Security"},
	} {
		server.deploy(refused.app, name, refused.reason+".* use klatch's session manager")
		server.wantUndeployed(name)
	}
}

// jarsInGuide returns the artifacts that Spring Session's guide lists for an application without Spring Boot.
func jarsInGuide(t *testing.T) (jars []string) {
	guide, err := os.ReadFile(find(t, "docs/frameworks/spring-session.md"))
	check(t, err)
	_, section, _ := strings.Cut(string(guide), "### Without Spring Boot")
	section, _, _ = strings.Cut(section, "```")
	for _, match := range regexp.MustCompile("`((?:spring|micrometer)-[a-z-]+)`").FindAllStringSubmatch(section, -1) {
		jars = append(jars, match[1])
	}
	return jars
}

// autodeploy is a GlassFish that deploys what is moved to a folder, and one node.
type autodeploy struct {
	t      *testing.T
	site   *site
	folder string
}

func startAutodeploy(t *testing.T) autodeploy {
	a := autodeploy{t, &site{nodes: testcluster.New(t, 1)}, t.TempDir()}
	a.site.nodes[0].Start("--store", testcluster.SQLite(t))
	a.site.nodes[0].WaitReady()
	s := &Server{Name: "n1", Address: testkit.ReserveAddress(t)}
	const config = " server.admin-service.das-config.autodeploy-"
	Application{Name: GlassFish.Name, Command: func(t testing.TB, s *Server) *exec.Cmd {
		return glassFishCommand(t, s, "set"+config+"dir="+a.folder+config+"enabled=true")
	}}.start(t, s, javaOptions, "KLATCH_NODES=http://"+a.site.nodes[0].API)
	s.WaitListening(s.Address)
	a.site.servers = []*Server{s}
	return a
}

// deploy waits until the log matches a pattern.
func (a autodeploy) deploy(app webApp, name, pattern string) {
	a.t.Helper()
	war := filepath.Join(a.t.TempDir(), name+".war")
	testcluster.Output(a.t, exec.Command("jar", "-c0f", war, "-C", app.unpack(a.t, name), "."))
	check(a.t, os.Rename(war, filepath.Join(a.folder, name+".war")))
	a.site.servers[0].WaitLog(pattern)
}

// waitForMarker waits for the file with which GlassFish reports the result for a WAR.
func (a autodeploy) waitForMarker(name string) {
	a.t.Helper()
	a.site.servers[0].WaitUntil(func() error {
		_, err := os.Stat(filepath.Join(a.folder, name))
		return err
	})
}

func (a autodeploy) wantUndeployed(name string) {
	a.t.Helper()
	a.waitForMarker(name + ".war_deployFailed")
	a.site.browser(a.t).at(0).want(http.StatusNotFound, "GET /"+name+"/readyz")
}

func (a autodeploy) wantSessionOf(application string) {
	a.t.Helper()
	node := a.site.nodes[0]
	listed := node.Run("session", "list", "--admin", node.Admin, "-o", "json")
	if !strings.Contains(listed, `"`+application+`"`) {
		a.t.Errorf("sessions = %s, want one of the application %s", listed, application)
	}
}
