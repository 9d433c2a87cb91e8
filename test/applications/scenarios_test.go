//go:build e2e

package applications

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// scenarios run in this order on one site.
var scenarios = []struct {
	name        string
	run         func(*testing.T, *site)
	clientsOnly bool // concerns calls to the HTTP API, of which the Go application makes none
	// A scenario that waits out the clients' timeout runs only in this mode, and needs no CPU of its own.
	waitsIn string
}{
	{name: "Balancing", run: testBalancing},
	{name: "ReadYourWrites", run: testReadYourWrites},
	{name: "SaveBeforeResponse", run: testSaveBeforeResponse},
	{name: "ChangesInPlace", run: testChangesInPlace},
	{name: "ConcurrentWrites", run: testConcurrentWrites},
	{name: "Locking", run: testLocking},
	{name: "Conflicts", run: testConflicts},
	{name: "SlowReader", run: testSlowReader},
	{name: "Login", run: testLogin},
	{name: "LockAfterRenewal", run: testLockAfterRenewal},
	{name: "SlowRequestAfterLogout", run: testSlowRequestAfterLogout},
	{name: "RenewalAfterLogout", run: testRenewalAfterLogout},
	{name: "LogoutEverywhere", run: testLogoutEverywhere},
	{name: "LogoutAll", run: testLogoutAll},
	{name: "PerUserLimit", run: testPerUserLimit},
	{name: "Console", run: testConsole},
	{name: "ForgedCookies", run: testForgedCookies},
	{name: "ForgedVersion", run: testForgedVersion},
	{name: "ReadsSpareTheStore", run: testReadsSpareTheStore},
	{name: "OneCallPerRead", run: testOneCallPerRead, clientsOnly: true},
	{name: "NoCallWithoutSession", run: testNoCallWithoutSession, clientsOnly: true},
	{name: "RendezvousHashing", run: testRendezvousHashing, clientsOnly: true},
	{name: "VersionCookieIsDeleted", run: testVersionCookieIsDeleted, clientsOnly: true},
	{name: "OnlyChangesAreSent", run: testOnlyChangesAreSent, clientsOnly: true},
	{name: "LostResponses", run: testLostResponses, clientsOnly: true},
	{name: "DeadCookie", run: testDeadCookie, clientsOnly: true},
	{name: "ConnectionBound", run: testConnectionBound, clientsOnly: true},
	{name: "WaitersDoNotStarveHolder", run: testWaitersDoNotStarveHolder, clientsOnly: true},
	{name: "Failover", run: testFailover, clientsOnly: true},
	{name: "RejectedToken", run: testRejectedToken, clientsOnly: true},
	{name: "NodesDown", run: testNodesDown, clientsOnly: true},
	{name: "InvalidCertificates", run: testInvalidCertificates, clientsOnly: true, waitsIn: "sticky"},
	{name: "StoreDown", run: testStoreDown, waitsIn: "non-sticky"},
	{name: "KillsUnderLoad", run: testKillsUnderLoad}, // last, since it restarts nothing
}

func TestScenarios(t *testing.T) {
	// Only one site per CPU is busy at a time, so that none starves the others into timeouts.
	cpus := make(chan struct{}, runtime.GOMAXPROCS(0))
	takeCPU := func() (release func()) {
		cpus <- struct{}{}
		return func() { <-cpus }
	}
	start := func(t *testing.T, application Application, mode string) *site {
		defer takeCPU()()
		s := &site{application: application, mode: mode, noTurns: true}
		s.start(t, s.startStore(t))
		return s
	}
	all := []Application{Spring, Jetty, WebFlux, Tomcat, GlassFish, Django, Flask, Gevent, FastAPI, Express, Go}
	for _, application := range all {
		for _, mode := range []string{"sticky", "non-sticky"} {
			if mode == "sticky" && application.onSpringSession() {
				continue // its servers keep nothing between requests
			}
			t.Run(application.Name+"/"+mode, func(t *testing.T) {
				t.Parallel()
				s := start(t, application, mode)
				for _, scenario := range scenarios {
					if scenario.clientsOnly && s.embedsNodes() || cmp.Or(scenario.waitsIn, mode) != mode {
						continue
					}
					t.Run(scenario.name, func(t *testing.T) {
						if scenario.waitsIn == "" {
							defer takeCPU()()
						}
						scenario.run(t, s)
					})
				}
			})
		}
	}
}

// concurrency is how many requests of one browser overlap.
const concurrency = 20

// numbered returns concurrency strings, in which each # of the pattern is replaced by their index.
func numbered(pattern string) (texts []string) {
	for i := range concurrency {
		texts = append(texts, strings.ReplaceAll(pattern, "#", fmt.Sprintf("%02d", i)))
	}
	return texts
}

// The other scenarios rely on the load balancer doing what its mode says. It may take a health check to get there.
func testBalancing(t *testing.T, s *site) {
	b := s.login(t)
	testcluster.Eventually(t, func() error {
		served := map[string]int{}
		for range 10 {
			served[b.do("PUT /app").Node]++
		}
		if (len(served) == 1) != (s.mode == "sticky") {
			return fmt.Errorf("the requests of one browser went to %v", served)
		}
		return nil
	})
}

func testReadYourWrites(t *testing.T, s *site) {
	b := s.login(t)
	for i, value := range numbered("v#") {
		b.at(i % 2).do("PUT /app?name=x&value=" + value)
		b.at(1-i%2).wantValue("x", value)
	}
}

func testSaveBeforeResponse(t *testing.T, s *site) {
	b := s.login(t)
	for _, option := range []string{"redirect", "stream"} {
		g := s.newGate(t)
		argument := map[string]string{"redirect": "1", "stream": g.id}[option]
		response, err := b.at(0).send(fmt.Sprintf("PUT /object?name=x&value=%s&%[1]s=%s", option, argument), "")
		if p := b.at(1).do("GET /app"); p.Object["x"] != option {
			t.Errorf("after the headers of a %s: %s, want its change", option, p.summary)
		}
		g.open()
		read(response, err).want(t, http.StatusOK, http.StatusFound, http.StatusSeeOther)
	}
}

func testChangesInPlace(t *testing.T, s *site) {
	b := s.login(t)
	list, object := []string{"a", "b", "c"}, map[string]string{"a": "a", "b": "b", "c": "c"}
	for _, value := range list {
		b.do("PUT /list?value=" + value)
		b.do("PUT /object?name=" + value + "&value=" + value)
	}
	for server := range s.servers {
		if p := b.at(server).do("GET /app"); !slices.Equal(p.List, list) || !maps.Equal(p.Object, object) {
			t.Errorf("%s, want %v and %v", p.summary, list, object)
		}
	}
}

func testConcurrentWrites(t *testing.T, s *site) {
	b := s.login(t)
	b.overlap(numbered("PUT /app?name=k#&value=k#")...)
	b.latest()
	for _, name := range numbered("k#") {
		b.wantValue(name, name)
	}
}

func testLocking(t *testing.T, s *site) {
	b := s.login(t)
	for _, target := range []string{"app?name=count&add=1", "list?value=v#", "object?name=k#&value=v"} {
		for _, p := range b.together(numbered("PUT /locked/" + target + "&sleep=2")...) {
			p.want(t, http.StatusOK)
		}
	}
	if p := b.latest(); len(p.List) != concurrency || len(p.Object) != concurrency {
		t.Errorf("list = %v, object = %v, want %d elements in each", p.List, p.Object, concurrency)
	}
	b.wantValue("count", fmt.Sprint(concurrency))
}

// The requests go to different servers, because those in one JVM share their session object.
func testConflicts(t *testing.T, s *site) {
	check := func(wantStatus int, wantValue string) {
		t.Helper()
		b := s.visit(t)
		same := b.at(0).begin("PUT /app?name=x&value=slow")
		b.at(1).do("PUT /app?name=x&value=fast")
		same.finish().want(t, wantStatus)
		b.at(0).wantValue("x", wantValue)
		b.at(1).wantValue("x", wantValue)

		other := b.at(0).begin("PUT /app?name=y&value=slow")
		b.at(1).do("PUT /app?name=x&value=again")
		other.finish().want(t, http.StatusOK)
		b.wantValue("x", "again")
		b.wantValue("y", "slow")
	}
	check(http.StatusOK, "slow")
	s.useStrictTenant(t)
	check(http.StatusConflict, "fast")
}

func testSlowReader(t *testing.T, s *site) {
	for server := range s.servers {
		b := s.login(t)
		b.do("PUT /list?value=old")
		slow := b.at(0).begin("GET /app?name=a0")
		b.at(server).do("PUT /list?value=new")
		slow.finish().want(t, http.StatusOK)
		if got, want := b.latest().List, []string{"old", "new"}; !slices.Equal(got, want) {
			t.Errorf("list = %v, want %v", got, want)
		}
	}
}

// A login keeps the attributes, and gives nothing to someone who knows the earlier cookie.
func testLogin(t *testing.T, s *site) {
	b := s.visit(t)
	b.do("PUT /app?name=cart&value=book")
	attacker := b.clone()
	slow := attacker.at(1).begin("PUT /app?name=address&value=attacker")
	slower := attacker.at(1).remotePost()
	b = b.at(0).login(s.newUser())
	b.do("PUT /app?name=address&value=home")
	slow.finish().want(t, http.StatusConflict)
	slower.Set("address", `"attacker"`)
	slower.Set("cart", `"laptop"`)
	slower.finish().want(t, http.StatusConflict)

	for server := range s.servers {
		b.at(server).wantValue("cart", "book")
		b.at(server).wantValue("address", "home")
		p := attacker.at(server).try("GET /app?name=address").want(t, http.StatusOK, http.StatusNotFound)
		if p.User != "" || p.Value != "" {
			t.Errorf("with the cookie from before the login: %s, want no user and no value", p.summary)
		}
	}
}

// The cookie from before a login or renewal cannot take the lock. If its handler still saw the session, a visitor could
// spend the old balance many times: the 409 for each save would come after the side effects.
func testLockAfterRenewal(t *testing.T, s *site) {
	wantNoSession := func(old browser) {
		t.Helper()
		for server := range s.servers {
			old.clone().at(server).want(http.StatusNotFound, "PUT /locked/app?name=balance&add=-1")
		}
	}
	guest := s.visit(t)
	b := guest.clone().login(s.newUser())
	wantNoSession(guest)

	old := b.clone()
	renewal := b.remotePost() // Django's /renew would keep the ID
	renewal.run("login", b.user)
	renewal.finish().want(t, http.StatusOK)
	wantNoSession(old)
}

func testSlowRequestAfterLogout(t *testing.T, s *site) {
	for _, logout := range []string{"POST /logout", "DELETE /app"} {
		for server := range s.servers {
			b := s.login(t)
			thief := b.clone()
			slow := b.at(0).begin("PUT /app?name=a0")
			b.at(server).want(http.StatusOK, logout)
			// Django reports a session that has ended during the request with 400.
			slow.finish().want(t, http.StatusConflict, http.StatusNotFound, http.StatusBadRequest)
			b.wantLoggedOut()
			thief.wantLoggedOut()
			s.waitForSessions(t, b.user, 0)
		}
	}
}

// A request that has read the user can log in again without a password, but not after another request's logout.
func testRenewalAfterLogout(t *testing.T, s *site) {
	logouts := map[string]func(browser){
		"same server":  func(b browser) { b.at(0).want(http.StatusOK, "POST /logout") },
		"other server": func(b browser) { b.at(1).want(http.StatusOK, "POST /logout") },
		"everywhere":   func(b browser) { s.klatch(b.t, "user", "logout", b.user) },
	}
	for _, query := range []string{"flush=", "flush=1"} {
		if query == "flush=1" && s.application.onWebFlux() {
			continue // a request cannot have a second session there
		}
		for name, logout := range logouts {
			t.Run(name+","+query, func(t *testing.T) {
				b := s.login(t)
				b.want(http.StatusOK, "POST /renew?"+query)
				if p := b.want(http.StatusCreated, "POST /app"); p.User != b.user {
					t.Fatalf("after a renewal: %s, want the user %q", p.summary, b.user)
				}

				thief := b.clone()
				slow := thief.at(0).begin("POST /renew?" + query)
				logout(b)
				renewal := slow.finish()
				if p := thief.try("POST /app"); p.User != "" {
					t.Fatalf("after %s: %s, want no user", renewal.summary, p.summary)
				}
				renewal.want(t, http.StatusConflict, http.StatusBadRequest)
				s.waitForSessions(t, b.user, 0)
			})
		}
	}
}

func testLogoutEverywhere(t *testing.T, s *site) {
	laptop, bystander := s.login(t), s.login(t)
	phone := s.visit(t).login(laptop.user)
	for server := range s.servers { // fill any caches
		laptop.at(server).do("GET /app")
		phone.at(server).do("GET /app")
	}
	s.waitForSessions(t, laptop.user, 2)

	s.klatch(t, "user", "logout", laptop.user)
	laptop.wantLoggedOut()
	phone.wantLoggedOut()
	bystander.do("GET /app")

	phone.want(http.StatusCreated, "POST /app")
	phone.login(phone.user).do("GET /app")
}

func testLogoutAll(t *testing.T, s *site) {
	user, visitor := s.login(t), s.visit(t)
	slow := user.begin("PUT /list?value=v")
	s.klatch(t, "tenant", "logout", "default", "--yes")
	slow.finish()
	user.wantLoggedOut()
	visitor.wantLoggedOut()

	user.want(http.StatusCreated, "POST /app")
	user.login(user.user).do("GET /app")
}

func testPerUserLimit(t *testing.T, s *site) {
	s.useStrictTenant(t)
	laptop, phone := s.login(t), s.visit(t)
	phone.tryLogin(laptop.user).want(t, http.StatusConflict)
	for server := range s.servers {
		phone.at(server).do("GET /app") // still anonymous
		laptop.at(server).do("GET /app")
	}
	laptop.want(http.StatusOK, "POST /logout")
	phone.login(laptop.user).do("GET /app")
}

func testConsole(t *testing.T, s *site) {
	b := s.login(t)
	b.do("PUT /app?name=greeting&value=readable-text")
	id := s.waitForSessions(t, b.user, 1)[0]
	for request, want := range map[string]string{
		"GET /sessions?user=" + b.user: id, "POST /sessions/detail?id=" + id: "readable-text",
	} {
		testcluster.Eventually(t, func() error {
			if got := s.admin(t, request, "text/html"); !strings.Contains(string(got), want) {
				return fmt.Errorf("the response to %s lacks %q:\n%s", request, want, got)
			}
			return nil
		})
	}
}

func testForgedCookies(t *testing.T, s *site) {
	b := s.login(t)
	for i := range b.jar.Cookies(cookieURL) {
		for _, value := range []string{"", "%0d%0a../", "-1", strings.Repeat("9", 18), strings.Repeat("A", 32)} {
			cookies := b.jar.Cookies(cookieURL)
			cookies[i].Value = value
			s.browser(t, cookies...).try("PUT /app").want(t, http.StatusOK, http.StatusNotFound)
		}
	}
	b.do("PUT /app")
}

// A forged version must not tie up the application's workers.
func testForgedVersion(t *testing.T, s *site) {
	version := regexp.MustCompile(`\b\d{18}`)
	cookies := s.visit(t).jar.Cookies(cookieURL)
	for _, cookie := range cookies {
		cookie.Value = version.ReplaceAllString(cookie.Value, strings.Repeat("9", 18))
	}
	const requests = 40
	began := time.Now()
	for range requests {
		s.browser(t, cookies...).do("GET /app")
	}
	if got, want := time.Since(began)/requests, 150*time.Millisecond; got > want {
		t.Errorf("a request with a forged version took %s on average, want at most %s", got, want)
	}
}

// The caches must be warm, and a node that has been short of CPU revalidates for a while, so it may take some rounds.
func testReadsSpareTheStore(t *testing.T, s *site) {
	b := s.login(t)
	if s.storeOperations(t) == 0 {
		t.Fatal("the metrics show no store operations for a login")
	}
	testcluster.Eventually(t, func() error {
		b.do("PUT /list?value=v")
		before := s.storeOperations(t)
		for range 10 {
			b.do("GET /app")
		}
		if got := s.storeOperations(t) - before; got != 0 {
			return fmt.Errorf("10 read-only requests caused %d store operations, want 0", got)
		}
		return nil
	})
}
