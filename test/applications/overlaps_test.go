//go:build e2e

package applications

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

// integration is one way in which an application keeps its sessions.
type integration struct {
	application Application
	mode        string
	sessions    string // the application's variable SESSIONS; empty for klatch's own middleware
}

var integrations = []integration{
	{Spring, "non-sticky", ""},
	{Jetty, "non-sticky", ""},
	{WebFlux, "non-sticky", ""},
	{Tomcat, "sticky", ""},
	{Tomcat, "non-sticky", ""},
	{GlassFish, "sticky", ""},
	{GlassFish, "non-sticky", ""},
	{Django, "sticky", ""},
	{Django, "non-sticky", ""},
	{Flask, "non-sticky", ""},
	{Gevent, "non-sticky", ""},
	{FastAPI, "non-sticky", ""},
	{Express, "non-sticky", ""},
	{Express, "non-sticky", "plain"},
	{Go, "non-sticky", ""},
	{Go, "non-sticky", "scs"},
	{Go, "non-sticky", "gorilla"},

	// The stock stores show that the tests ask only for what applications have without klatch.
	{Django, "sticky", "redis"},
	{Flask, "non-sticky", "no-refresh-redis"},
	{Flask, "non-sticky", "cookie"},
	{FastAPI, "non-sticky", "cookie"},
	{Express, "non-sticky", "redis"},
	{Go, "non-sticky", "scs-redis"},
	{Go, "non-sticky", "gorilla-redis"},
}

func (in integration) name() string { return in.application.Name + "/" + cmp.Or(in.sessions, in.mode) }

func (in integration) merges() bool  { return in.sessions == "" }
func (in integration) onRedis() bool { return strings.HasSuffix(in.sessions, "redis") }
func (in integration) stock() bool {
	return in.onRedis() || in.sessions == "cookie" || in.sessions == "memory"
}

// onlyDict reports whether the framework's session is only a dictionary: it has no explicit save, and an empty one is
// the same as none.
func (in integration) onlyDict() bool {
	return slices.Contains([]string{Flask.Name, Gevent.Name, FastAPI.Name}, in.application.Name)
}

func (in integration) sharesObjects() bool {
	return slices.Contains([]string{Tomcat.Name, GlassFish.Name, Spring.Name}, in.application.Name)
}

// start starts a site with two servers, whose actions take no turns.
func (in integration) start(t *testing.T) *site { return in.startSite(t, &site{noTurns: true}) }

func (in integration) startSite(t *testing.T, s *site) *site {
	s.application = in.application
	s.mode = in.mode
	s.env = []string{"SESSIONS=" + in.sessions}
	if in.onRedis() {
		s.env = append(s.env, "REDIS_URL=redis://"+testcluster.StartRedis(t).Address)
	}
	s.start(t, s.startStore(t))
	return s
}

// startObserver adds the [observer] to a site's two servers.
func (s *site) startObserver(t *testing.T) {
	s.servers = append(s.servers, &Server{Name: "n3", Address: testkit.ReserveAddress(t)})
	s.application.StartServer(t, s.servers[observer], s.env...)
}

// TestOverlaps checks the rule of docs/reference/conflicts.md through each integration.
func TestOverlaps(t *testing.T) {
	cpus := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, in := range integrations {
		t.Run(in.name(), func(t *testing.T) {
			t.Parallel()
			cpus <- struct{}{}
			t.Cleanup(func() { <-cpus })
			s := in.startSite(t, &site{noTurns: true, observed: true})
			s.startObserver(t)
			run := func(name string, scenario func(*testing.T, *site)) {
				t.Run(name, func(t *testing.T) { scenario(t, s) })
			}
			runStrict := func(name string, scenario func(*testing.T, *site)) {
				t.Run("Strict"+name, func(t *testing.T) {
					s.useStrictTenant(t)
					scenario(t, s)
				})
			}

			run("CartTotal", in.testCartTotal)
			resets := allResets
			if in.application.onSpringSession() { // which can only delete the attributes that a request has seen
				resets = resets[:2]
			}
			run("PasswordReset", func(t *testing.T, s *site) { resetWithoutLogin(t, s, resets) })
			run("PasswordResetAcrossLogin", testPasswordResetAcrossLogin)
			run("SlowCartPage", testSlowCartPage)
			if !in.stock() {
				runStrict("PasswordReset", testPasswordReset)
				runStrict("PasswordResetAcrossLogin", testPasswordResetAcrossLogin)
			}
			if in.merges() {
				run("DifferentAttributes", testDifferentAttributes)
				run("SlowCartPageThatWrites", testSlowCartPageThatWrites)
			}
			if in.sharesObjects() {
				run("CartInOneJVM", testCartInOneJVM)
				runStrict("CartInOneJVM", testCartInOneJVM)
			}
			if in.application.onSpringSession() {
				testSpringSessionHistories(t, s, in)
				return
			}
			t.Run("Generated", func(t *testing.T) { testGeneratedHistories(t, s, in, histories{}) })
			if in.merges() {
				t.Run("GeneratedWithLocks", func(t *testing.T) {
					testGeneratedHistories(t, s, in, histories{lockedForms: true})
				})
			}
		})
	}
}

func visitWithEmptyCart(t *testing.T, s *site) browser {
	return s.visitWith(t, serialtest.State{"cart": "{}", "total": "0"})
}

// addToCart sets a member of the cart in place, and recomputes the total.
func addToCart(r *remote, item string, price int) {
	cart := decode[map[string]int](r.t, r.Get("cart"))
	cart[item] = price
	encoded, err := json.Marshal(cart)
	check(r.t, err)
	r.Edit("cart", string(encoded))
	total := 0
	for _, price := range cart {
		total += price
	}
	r.Set("total", fmt.Sprint(total))
}

// Merging the members of the two carts would sell both items for the price of one.
func (in integration) testCartTotal(t *testing.T, s *site) {
	b := visitWithEmptyCart(t, s)
	second := addAtOnce(b.at(0), b.at(1))
	if in.stock() {
		second.want(t, http.StatusOK)
		b.wantStored(serialtest.State{"cart": `{"pen":1}`, "total": "1"})
	} else {
		second.want(t, http.StatusConflict)
		b.wantStored(serialtest.State{"cart": `{"laptop":900}`, "total": "900"})
	}
}

func testCartInOneJVM(t *testing.T, s *site) {
	b := visitWithEmptyCart(t, s)
	addAtOnce(b.at(0), b.at(0)).want(t, http.StatusOK)
	b.wantStored(serialtest.State{"cart": `{"laptop":900,"pen":1}`, "total": "901"})
}

// addAtOnce adds an item in each tab, and returns the second response. That request has loaded the session before the
// first saves it.
func addAtOnce(tab, otherTab browser) page {
	first := tab.remotePost()
	second := otherTab.remotePost()
	addToCart(first, "laptop", 900)
	first.finish().want(tab.t, http.StatusOK)
	addToCart(second, "pen", 1)
	return second.finish()
}

func testSlowCartPage(t *testing.T, s *site) { showCartDuringAddition(t, s, func(*remote) {}) }

// A stock store would save the page's old cart along with its other attribute.
func testSlowCartPageThatWrites(t *testing.T, s *site) {
	showCartDuringAddition(t, s, func(slow *remote) {
		slow.PutBack("cart", slow.Get("cart")) // as in cart = cart || {}
		slow.Set("lastPage", `"/cart"`)
	})
}

func showCartDuringAddition(t *testing.T, s *site, restOfPage func(*remote)) {
	for server := range 2 {
		b := visitWithEmptyCart(t, s)
		slow := b.at(0).remote(http.MethodGet, http.StatusOK)
		slow.Get("cart")
		slow.Get("total")

		addition := b.at(server).remotePost()
		addToCart(addition, "pen", 1)
		addition.finish().want(t, http.StatusOK)

		restOfPage(slow)
		slow.finish().want(t, http.StatusOK)
		if got := b.stored(); got["cart"] != `{"pen":1}` || got["total"] != "1" {
			t.Errorf("after an addition on server %d: session = %v, want the pen at its price", server, got)
		}
	}
}

func testDifferentAttributes(t *testing.T, s *site) {
	for server := range 2 {
		b := visitWithEmptyCart(t, s)
		addition := b.at(0).remotePost()
		settings := b.at(server).remotePost()
		addToCart(addition, "pen", 1)
		settings.Get("theme")
		settings.Set("theme", `"dark"`)
		addition.finish().want(t, http.StatusOK)
		settings.finish().want(t, http.StatusOK)
		b.wantStored(serialtest.State{"cart": `{"pen":1}`, "total": "1", "theme": `"dark"`})
	}
}

// /forgot sets the account and its code, and resets "verified". /code checks the code, and sets "verified". Mallory
// sends the code for his own account together with /forgot for Ann's.
func testPasswordReset(t *testing.T, s *site) { resetWithoutLogin(t, s, allResets) }

var allResets = []string{"set verified false", "delete verified", "clear"}

func resetWithoutLogin(t *testing.T, s *site, resets []string) {
	resetDuringVerifications(t, s, resets, map[string][]string{
		"get": {"get account", "get code", "set verified true"},
		"pop": {"get account", "pop code", "set verified true"},
	})
}

func testPasswordResetAcrossLogin(t *testing.T, s *site) {
	resetDuringVerifications(t, s, allResets, map[string][]string{
		"rotate": {"get account", "get code", "rotate USER", "set verified true"},
		"login":  {"get account", "get code", "set verified true", "login USER"},
	})
}

// resetDuringVerifications tries each kind of reset at each position of each handler for /code.
func resetDuringVerifications(t *testing.T, s *site, resets []string, handlers map[string][]string) {
	for _, reset := range resets {
		for name, verify := range handlers {
			t.Run(reset+","+name, func(t *testing.T) {
				for position := range len(verify) + 2 {
					resetDuringVerification(t, s, reset, verify, position)
				}
			})
		}
	}
}

// resetDuringVerification lets /forgot save after that many commands of /code, or after its response.
func resetDuringVerification(t *testing.T, s *site, reset string, verify []string, position int) {
	initial := serialtest.State{"account": `"mallory"`, "code": "1111"}
	if strings.HasPrefix(reset, "set") {
		initial["verified"] = "false" // so that each kind of reset leaves it as it is
	}
	b := s.visitWith(t, initial)
	forgot := b.at(0).remotePost()
	code := b.at(1).remotePost()
	forgot.run(reset)
	forgot.Set("account", `"ann"`)
	forgot.Set("code", "2222")

	user := s.newUser()
	var events []func()
	for _, command := range verify {
		events = append(events, func() {
			if code.run(strings.Replace(command, "USER", user, 1)) == "2222" {
				t.Errorf("position %d: %s returned Ann's code beside Mallory's account", position, command)
			}
		})
	}
	succeeded := false
	var cookies []browser // Mallory keeps those of both responses
	finish := func(r *remote) {
		p := r.finish().want(t, http.StatusOK, http.StatusConflict, http.StatusBadRequest, http.StatusNotFound)
		succeeded = succeeded || p.status == http.StatusOK
		cookies = append(cookies, b.clone())
	}
	events = append(events, func() { finish(code) })
	for _, event := range slices.Insert(events, position, func() { finish(forgot) }) {
		event()
	}
	if !succeeded {
		t.Errorf("position %d: both requests failed, want at most one", position)
	}
	for _, tab := range cookies {
		if got := tab.stored(); got["account"] == `"ann"` && got["verified"] == "true" {
			t.Fatalf("position %d: session = %v, want Ann's account unverified", position, got)
		}
	}
}
