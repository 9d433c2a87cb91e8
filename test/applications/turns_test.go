//go:build e2e

package applications

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

// turnStories say what overlapping actions get with the default settings. On klatch, none loses a change.
var turnStories = []struct {
	name string
	play func(*shopper)

	// The changes that a stock store loses, if it saves whole sessions or each attribute. Tomcat's shares its objects.
	lostWhole, lostByAttribute, lostShared int

	mayRefuse int // because the route takes no turns
	only      func(integration) bool
}{
	{name: "Cart", play: fillCart, lostWhole: 20, lostByAttribute: 20},
	{name: "Uploads", play: upload, lostWhole: 19, lostByAttribute: 19},
	{name: "Payment", play: payTwice, lostWhole: 1, lostByAttribute: 1, lostShared: 1},
	{name: "InvalidForms", play: countAfterInvalidForms, lostWhole: 1, lostByAttribute: 1, lostShared: 1},
	{name: "FormToken", play: orderTwiceWithOneToken, lostWhole: 1, lostByAttribute: 1, lostShared: 1},
	{name: "Address", play: chooseAddressBesideItems, lostWhole: 1, lostByAttribute: 1},
	{name: "Links", play: followTwoLinks, lostWhole: 5, lostByAttribute: 5, only: knowsItsResponse},
	{name: "SlowUploads", play: uploadSlowly, only: hasOwnWaitLoop},
	{name: "BesideExport", play: workBesideExport, only: func(in integration) bool { return in.merges() }},
	{name: "LockedPayment", play: addBesideLockedPayment, only: locksPaths},
	{name: "Queries", play: query(readCart)},
	{name: "StampedQueries", play: query(stampTime)},
	{name: "TokenRefresh", play: refreshAtOnce},
	{name: "RollingToken", play: rollTokenBesideAction},
	{name: "UploadBesideRollingToken", play: rollTokenBesideUpload},
	{name: "DoubleLogout", play: logOutTwice},
	{name: "DoubleLogoutInPlace", play: logOutInPlaceTwice, only: keepsUserInAttribute},
	{name: "LongPoll", play: submitBesidePoll},
	{name: "SockJS", play: sendBesideSockJSPoll},
	{name: "CallToOwnServer", play: callOwnServer},
	{name: "Flash", play: showFlashBesideForm, lostWhole: 1, only: hasFlash},
	{name: "OneMutation", play: mutate(1)},
	{name: "TwoMutations", play: mutate(2), lostWhole: 1, lostByAttribute: 1, mayRefuse: 1},
	{name: "Chat", play: chat, lostWhole: 1, lostByAttribute: 1, only: lacksPassport},
	{name: "Widgets", play: saveWidgets, lostWhole: 5},
	{name: "Cost", play: compareCost, only: func(in integration) bool { return !in.stock() }},
}

// TestCasesWithTurns plays each story on routes that the nodes have never seen, as after a restart, and on routes
// that they know. The stock stores are the control.
func TestCasesWithTurns(t *testing.T) {
	cpus := make(chan struct{}, runtime.GOMAXPROCS(0))
	sticky := []integration{{Go, "sticky", ""}, {Express, "sticky", ""}}
	for _, in := range slices.Concat(caseIntegrations, sticky) {
		if in.sessions == "cookie" {
			continue // it has no store, and the last response wins
		}
		t.Run(in.name(), func(t *testing.T) {
			t.Parallel()
			cpus <- struct{}{}
			t.Cleanup(func() { <-cpus })
			s := in.startSite(t, new(site))
			if in.sessions == "memory" {
				s.servers[1] = s.servers[0]
			}
			playTurnStories(t, s, in)
			if in.merges() && !s.embedsNodes() { // only a client's calls reveal the owner
				t.Run("Faults", func(t *testing.T) { testOwnerFaults(t, s, in) })
			}
		})
	}
}

func playTurnStories(t *testing.T, s *site, in integration) {
	for _, story := range turnStories {
		if story.only != nil && !story.only(in) {
			continue
		}
		run := func(name string, want outcome) {
			t.Run(story.name+"/"+name, func(t *testing.T) {
				v := &shopper{browser: s.browser(t), in: in, known: name == "known"}
				v.set(serialtest.State{"cart": "{}"})
				story.play(v)
				t.Log(v.outcome)
				if v.lost != want.lost || v.refused > want.refused {
					t.Errorf("got %v, want %v", v.outcome, want)
				}
			})
		}
		if story.name == "Uploads" && in.name() == "django/sticky" {
			story.mayRefuse = 3 // all 20 reach one server; one has the turn, and only half of the 32 threads may wait
		}
		switch {
		case !in.stock():
			run("unknown", outcome{refused: story.mayRefuse})
			run("known", outcome{refused: story.mayRefuse})
		case in.sharesObjects():
			run("stock", outcome{lost: story.lostShared})
		case in.application.onSpringSession():
			run("stock", outcome{lost: story.lostByAttribute})
		default:
			run("stock", outcome{lost: story.lostWhole})
		}
	}
}

func item(n int) string { return strings.Replace(fmt.Sprint("item", n), "-", "_", 1) }

// addItem returns a handler that adds a member to an object.
func addItem(name string) handler {
	return func(r *remote, n int) {
		items := decode[map[string]int](r.t, r.Get(name))
		items[item(n)] = 1
		encoded, err := json.Marshal(items)
		check(r.t, err)
		r.Edit(name, string(encoded))
	}
}

// countLost counts the additions to an object that have succeeded, and that it lacks.
func (v *shopper) countLost(name string, succeeded ...int) {
	items := decode[map[string]int](v.t, v.get(name))
	for _, n := range succeeded {
		if items[item(n)] == 0 {
			v.lost++
		}
	}
}

// addAtOnce sends some additions to an empty object at once, in each round.
func (v *shopper) addAtOnce(name string, rounds, count int) {
	v.set(serialtest.State{name: "{}"})
	add := v.newRoute(addItem(name))
	for range rounds {
		v.set(serialtest.State{name: "{}"})
		v.countLost(name, v.sendAtOnce(add, count).completeAll()...)
		if !v.known {
			add = v.newRoute(addItem(name))
		}
	}
}

func fillCart(v *shopper) {
	waits, _ := v.waits(func() { v.addAtOnce("cart", 20, 2) })
	if (waits > 0) == v.in.stock() {
		v.t.Errorf("%d clicks have waited for their turn, want some only on klatch", waits)
	}
}

func upload(v *shopper) { v.addAtOnce("files", 1, 20) }

// Only Passport keeps flash messages under that name.
func chat(v *shopper) { v.addAtOnce("messages", 1, 2) }

func lacksPassport(in integration) bool { return in.application.Name != Express.Name }

// payTwice double-clicks a payment of five seconds. A second charge counts as a lost change.
func payTwice(v *shopper) {
	pay := v.newRoute(func(r *remote, n int) {
		r.Get("paid")
		r.Set("paid", strconv.Itoa(n))
	})
	v.set(serialtest.State{"paid": "false"})
	charges := 0
	for clicks := v.sendAtOnce(pay, 2); clicks.pending > 0; {
		begun := clicks.gather(5 * time.Second)
		var charging []action
		for _, a := range begun {
			if a.Get("paid") == "false" {
				charging = append(charging, a)
			} else {
				v.end(a)
			}
		}
		charges += len(charging)
		v.completeEach(charging)
	}
	v.lost = charges - 1
}

// After some invalid forms, a double click adds one to a number. Both saves would be equal if the clicks overlapped,
// so only a turn keeps the second addition.
func countAfterInvalidForms(v *shopper) {
	v.set(serialtest.State{"count": "0"})
	form := v.newRoute(func(r *remote, _ int) { r.Set("count", strconv.Itoa(decode[int](r.t, r.Get("count"))+1)) })
	for range 3 * lessons {
		v.end(v.begin(form, 0))
	}
	v.set(serialtest.State{"count": "0"})
	for clicks := v.sendAtOnce(form, 2); clicks.pending > 0; {
		begun := clicks.gather(timeToQueue)
		seen := make([]int, len(begun))
		for i, a := range begun {
			seen[i] = decode[int](v.t, a.Get("count"))
		}
		for i, a := range begun {
			a.Set("count", strconv.Itoa(seen[i]+1))
			v.end(a)
		}
	}
	v.lost = 2 - v.refused - decode[int](v.t, v.get("count"))
}

// A form's token is checked, and replaced by a random one. A second order counts as a lost change.
func orderTwiceWithOneToken(v *shopper) {
	v.set(serialtest.State{"formToken": newToken()})
	order := v.newRoute(func(r *remote, _ int) {
		r.Get("formToken")
		r.Set("formToken", newToken())
	})
	sent, orders := v.get("formToken"), 0
	for clicks := v.sendAtOnce(order, 2); clicks.pending > 0; {
		var accepted []action
		for _, a := range clicks.gather(timeToQueue) {
			if a.Get("formToken") == sent {
				accepted = append(accepted, a)
			} else {
				v.end(a)
			}
		}
		orders += len(accepted)
		v.completeEach(accepted)
	}
	v.lost = orders - 1
}

// overtake sends a quick action while a slow one has the session. It ends first, unless it waits for its turn.
func (v *shopper) overtake(slow action, quick route) {
	second := v.sendAtOnce(quick, 1)
	timeout := time.After(timeToQueue)
	if v.in.stock() {
		timeout = nil
	}
	if a, begun := second.next(timeout); begun {
		v.complete(a)
	}
	v.complete(slow)
	second.completeAll()
}

func chooseAddressBesideItems(v *shopper) {
	setMember := func(member string) handler {
		return func(r *remote, n int) {
			order := decode[map[string]int](r.t, r.Get("order"))
			order[member] = 100 + n
			r.Edit("order", fmt.Sprintf(`{"address":%d,"items":%d}`, order["address"], order["items"]))
		}
	}
	v.set(serialtest.State{"order": `{"address":0,"items":0}`})
	items, address := v.newRoute(setMember("items")), v.newRoute(setMember("address"))
	v.overtake(v.begin(items, 0), address)
	if v.refused == 0 && v.get("order") != `{"address":100,"items":100}` {
		v.lost++
	}
}

// scs does not tell its store the request, so its links take no turns.
func knowsItsResponse(in integration) bool { return !strings.HasPrefix(in.sessions, "scs") }

// A link's first double click on a node can lose an item.
func followTwoLinks(v *shopper) {
	word := newWord()
	link := route{path: func() string { return "/remote/" + word }, handle: addItem("cart"), isLink: true}
	for loser := range 2 { // so that each server learns
		v.set(serialtest.State{"cart": "{}"})
		v.sent = 0
		clicks := v.sendAtOnce(link, 2)
		begun := clicks.gather(timeToQueue)
		slices.SortFunc(begun, func(a, b action) int { return (a.n - b.n) * (2*loser - 1) })
		v.completeEach(begun)
		clicks.completeAll()
	}
	for range 5 {
		v.set(serialtest.State{"cart": "{}"})
		v.countLost("cart", v.sendAtOnce(link, 2).completeAll()...)
	}
}

// These have one implementation each of the waits for a turn.
func hasOwnWaitLoop(in integration) bool {
	return slices.Contains([]string{Go.Name, Express.Name, Flask.Name, Jetty.Name}, in.application.Name) &&
		in.merges() && in.mode != "sticky"
}

// Six uploads of two seconds each take longer than one wait.
func uploadSlowly(v *shopper) {
	if !v.known {
		return
	}
	uploads := v.sendAtOnce(v.newRoute(addItem("cart")), 6)
	for uploads.pending > 0 {
		v.countLost("cart", v.completeEach(uploads.gather(2*time.Second))...)
	}
}

// Neither a change of another attribute nor a logout waits for a slow export, once the node knows their routes.
func workBesideExport(v *shopper) {
	v.set(serialtest.State{"exports": "{}"})
	export, add, logout := v.newRoute(addItem("exports")), v.newRoute(addItem("cart")), v.newRoute(doNothing)
	if v.during(v.begin(export, 0), add) {
		v.countLost("exports", 0)
		v.countLost("cart", 0)
	}
	if !v.known {
		export = v.newRoute(addItem("exports"))
	}
	logout.handle = func(r *remote, _ int) { r.run("destroy") }
	export.handle = doNothing
	v.during(v.begin(export, 0), logout)
}

func locksPaths(in integration) bool { return in.merges() && !in.application.onWebFlux() }

// Only the payment's path is locked. The addition waits for it all the same.
func addBesideLockedPayment(v *shopper) {
	add := v.newRoute(addItem("cart"))
	v.set(serialtest.State{"cart": "{}"})
	pay := v.teach(route{path: func() string { return "/locked/remote" }, handle: addItem("cart")})
	v.overtake(v.begin(pay, 1), add)
	v.countLost("cart", 0, 1)
}

// stampTime uses a name that is not independent.
func stampTime(r *remote, _ int) {
	r.Get("seenAt")
	r.Set("seenAt", strconv.Quote(time.Now().UTC().Format(time.RFC3339Nano)))
}

func newToken() string { return strconv.Quote(rand.Text()) }

// refreshTokens finds the tokens expired, unless it only teaches the nodes.
func refreshTokens(r *remote, n int) {
	for _, name := range []string{"accessToken", "refreshToken"} {
		if r.Get(name); n >= 0 {
			r.Set(name, newToken())
		}
	}
}

// query returns a story in which six requests without a real change must overlap. On an unknown route, one goes first.
func query(handle handler) func(*shopper) {
	return func(v *shopper) {
		v.page(func(r *remote) { handle(r, 0) }) // a new attribute would be a real change
		to := v.quieten(v.newRoute(handle))
		if v.known {
			v.wantNoWait(func() { v.completeEach(v.sendAtOnce(to, 6).meet()) })
			return
		}
		queries := v.sendAtOnce(to, 6)
		v.completeEach(queries.gather(time.Second))
		v.completeEach(queries.meet())
	}
}

// On a quiet route, six refreshes overlap. On any other they take turns, so a real handler refreshes only once.
func refreshAtOnce(v *shopper) {
	if v.known {
		query(refreshTokens)(v)
		return
	}
	v.sendAtOnce(v.newRoute(refreshTokens), 6).completeAll()
}

// rollToken replaces a token, as some middlewares do in each request.
func rollToken(r *remote, _ int) {
	r.Get("token")
	r.Set("token", newToken())
}

// during completes one action while another is running, which must not hold it up for long, or for good.
func (v *shopper) during(slow action, quick route) (succeeded bool) {
	waits, total := v.waits(func() { succeeded = v.complete(v.begin(quick, 0)) })
	if (v.known && waits > 0) || total > actions.MaxWait/2 {
		v.t.Errorf("the action has waited for %v, want a short wait, and only on an unknown route", total)
	}
	return v.complete(slow) && succeeded
}

func rollTokenBesideAction(v *shopper) {
	v.set(serialtest.State{"token": newToken()})
	slow, quick := v.newRoute(rollToken), v.newRoute(rollToken)
	if v.known { // the nodes cannot tell this token from a form's
		v.overtake(v.begin(slow, 0), quick)
	} else {
		v.during(v.begin(slow, 0), quick)
	}
}

func rollTokenBesideUpload(v *shopper) {
	v.set(serialtest.State{"token": newToken()})
	slow := v.begin(v.newRoute(addItem("cart")), 0)
	rollToken(slow.remote, 0)
	for range 3 {
		v.page(func(r *remote) { rollToken(r, 0) })
	}
	if v.complete(slow) {
		v.countLost("cart", 0)
	}
}

// A logout counts as no change, so that is what a known route has shown.
func logOutTwice(v *shopper) {
	logout := v.newRoute(doNothing)
	logout.handle = func(r *remote, _ int) { r.run("destroy") }
	v.page(func(r *remote) { r.run("login", v.site.newUser()) })
	thief := v.clone()
	v.sendAtOnce(logout, 2).completeAll()
	r := thief.at(0).remote(http.MethodGet, http.StatusOK)
	if r.found && r.run("user") != "" {
		v.lost++
	}
	r.finish().want(v.t, http.StatusOK)
}

// The logout deletes only the user's attribute, so the cart must stay.
func logOutInPlaceTwice(v *shopper) {
	logout := v.newRoute(doNothing)
	logout.handle = func(r *remote, _ int) { r.run("logout") }
	v.page(func(r *remote) { r.run("login", v.site.newUser()) })
	v.set(serialtest.State{"cart": `{"tea":1}`})
	v.sendAtOnce(logout, 2).completeAll()
	v.page(func(r *remote) {
		if !r.found || r.run("user") != "" || r.Get("cart") == "" {
			v.lost++
		}
	})
}

func keepsUserInAttribute(in integration) bool { return in.application.Name != Go.Name || !in.merges() }

func readCart(r *remote, _ int) { r.Get("cart") }

func submitBesidePoll(v *shopper) {
	poll, form := v.newRoute(readCart), v.newRoute(addItem("cart"))
	if v.during(v.begin(poll, 0), form) {
		v.countLost("cart", 0)
	}
}

// SockJS has a server's number and a random word in each path. Not every such word looks like an ID.
func sendBesideSockJSPoll(v *shopper) {
	transport := func() route {
		last := newWord()
		return v.teach(route{path: func() string { return "/remote/042/" + newWord() + "/" + last }, handle: readCart})
	}
	poll, send := transport(), transport()
	v.during(v.begin(poll, 0), send)
}

// A form's handler calls its own server with the visitor's cookies, and can go on only after the response.
func callOwnServer(v *shopper) {
	form, api := v.newRoute(addItem("cart")), v.newRoute(readCart)
	if v.during(v.begin(form, 0), api) {
		v.countLost("cart", 0)
	}
}

// flashName returns the attribute in which the framework keeps flash messages, if it has any.
func flashName(in integration) string {
	const spring = "SPRING_SECURITY_LAST_EXCEPTION" // Spring MVC's flash maps have a type that no command can assign
	return map[string]string{
		Go.Name: "flash", Express.Name: "flash", Django.Name: "_messages", Flask.Name: "_flashes",
		Gevent.Name: "_flashes", FastAPI.Name: "_messages", Spring.Name: spring, Jetty.Name: spring,
	}[in.application.Name]
}

func hasFlash(in integration) bool { return flashName(in) != "" }

// A page shows and removes a message, while a form adds an item and another message. Each saves last once.
func showFlashBesideForm(v *shopper) {
	flash := flashName(v.in)
	form := v.newRoute(func(r *remote, n int) {
		addItem("cart")(r, n)
		r.Get(flash)
		r.Set(flash, strconv.Quote(item(n)))
	})
	v.set(serialtest.State{flash: `"welcome"`})
	slowPage := v.tab().remote(http.MethodGet, http.StatusOK)
	slowPage.run("pop", flash)
	succeeded := v.complete(v.begin(form, 0))
	slowPage.finish().want(v.t, http.StatusOK)
	if succeeded {
		v.countLost("cart", 0)
	}

	v.set(serialtest.State{flash: `"welcome"`})
	slowForm := v.begin(form, 1)
	v.page(func(r *remote) { r.run("pop", flash) })
	if v.complete(slowForm) {
		v.countLost("cart", 1)
	}
}

// mutate returns a story about one route for everything, as in GraphQL. Six requests overlap, of which some add items.
// After a query, the others go on together, so only a refusal can keep two mutations apart.
func mutate(mutations int) func(*shopper) {
	return func(v *shopper) {
		graphQL := v.newRoute(func(r *remote, n int) {
			if n >= 0 && n < mutations {
				addItem("cart")(r, n)
			} else {
				readCart(r, n)
			}
		})
		succeeded := v.sendAtOnce(graphQL, 6).completeAll()
		v.countLost("cart", slices.DeleteFunc(succeeded, func(n int) bool { return n >= mutations })...)
	}
}

// Six widgets each save their own attribute through one route. They must not go on waiting for each other, unless
// the framework hides its reads.
func saveWidgets(v *shopper) {
	widgets := []string{"clock", "mail", "news", "stocks", "tasks", "weather"}
	save := v.newRoute(func(r *remote, n int) {
		r.Get("cart") // otherwise Starlette's "if session:" has read which attributes exist
		r.Set(widgets[max(n, -n)%len(widgets)], strconv.Itoa(n))
	})
	var succeeded []int
	if v.known && v.in.merges() {
		v.wantNoWait(func() { succeeded = v.completeEach(v.sendAtOnce(save, len(widgets)).meet()) })
	} else {
		succeeded = v.sendAtOnce(save, len(widgets)).completeAll()
	}
	for _, n := range succeeded {
		if v.get(widgets[n]) != strconv.Itoa(n) {
			v.lost++
		}
	}
}

// cost is what a request has needed, apart from returning a turn in the background.
type cost struct{ calls, writes int }

// A page takes no turn, so an action must cost as much as a page with the same handler. Only one that changes nothing
// has to return its turn with a call, until its route is quiet.
func compareCost(v *shopper) {
	v.get("cart") // a guest's second request is recorded
	for name, handle := range map[string]handler{"change": addItem("cart"), "read": readCart} {
		to := v.newRoute(handle)
		if name == "read" {
			v.quieten(to)
		}
		want, _ := v.measureCost(func() { v.page(func(r *remote) { handle(r, 0) }) })
		got, returns := v.measureCost(func() { v.complete(v.begin(to, 1)) })
		v.t.Logf("%s: an action costs %+v, and a page %+v", name, got, want)
		mayReturn := name == "read" && !v.known
		if got != want || (returns > 0 && !mayReturn) {
			v.t.Errorf("%s: got %+v and %d returns of the turn, want %+v", name, got, returns, want)
		}
	}
}

func (v *shopper) measureCost(request func()) (c cost, returns int) {
	writes := func() int {
		const name = "klatch_store_operations_total"
		return int(testcluster.Metric(v.t, v.site.metrics(v.t), name, `kind="session"`, `verb="put"`))
	}
	before := writes()
	calls := v.site.network.record(func() {
		request()
		c.writes = writes() - before
	})
	named := map[string]bool{} // an earlier action may still be returning its turn
	for _, call := range calls {
		name := call.header.Get("Klatch-Action")
		if call.path != "/v1/session/turn" {
			c.calls++
			named[name] = true
		} else if named[name] {
			returns++
		}
	}
	return c, returns
}
