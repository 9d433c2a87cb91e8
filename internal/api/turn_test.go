package api

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/gjson"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
)

const (
	current     = "/v1/session"
	turnPath    = "/v1/session/turn"
	waitForTurn = turnHeader + ": " + turnWait
)

func action(id int, path string) string { return fmt.Sprintf("%s: %d POST %s", actionHeader, id, path) }

// expectTurn checks the header Klatch-Turn of a response.
func (r *rig) expectTurn(a testResponse, want string) testResponse {
	r.t.Helper()
	if got := a.header.Get(turnHeader); got != want {
		r.t.Fatalf("%s = %q, want %q", turnHeader, got, want)
	}
	return a
}

// twoClicks loads a session for two actions, of which the first gets the turn.
func (r *rig) twoClicks(path string) (cookie string, first, second testResponse) {
	r.t.Helper()
	cookie = r.start(`{"cart":[]}`)
	first = r.expectTurn(r.expect(200, "GET", current, "", cookie, action(1, path)), "at=n1")
	second = r.expectTurn(r.expect(200, "GET", current, "", cookie, action(2, path)), turnBusy)
	return cookie, first, second
}

func TestSecondActionLoadsAfterTheFirstHasSaved(t *testing.T) {
	onBothTransports(t, func(t *testing.T, r *rig) {
		cookie, first, second := r.twoClicks("/cart")
		waited := make(chan testResponse)
		go func() {
			waited <- r.do("GET", current, "", cookie, action(2, "/cart"), waitForTurn, second.echo(proofHeader))
		}()
		body := first.naming(`"attributes":{"cart":[1]}`, "")
		r.expectTurn(r.expect(200, "POST", save, body, cookie, action(1, "/cart"), first.echo(turnHeader)+lastSave), "")
		second = r.expectTurn(<-waited, "at=n1")
		if !strings.Contains(second.text, `"cart":[1]`) {
			t.Errorf("the second action has loaded %s, want the first one's cart", second.text)
		}

		// The first explicit save on a route keeps the turn.
		body = second.naming(`"attributes":{"cart":[1,2]}`, "")
		r.expectTurn(r.expect(200, "POST", save, body, cookie, action(2, "/new"), second.echo(turnHeader)), "at=n1")
		r.expectTurn(r.expect(200, "GET", current, "", cookie, action(3, "/cart")), turnBusy)
		r.expect(204, "DELETE", turnPath, "", cookie, action(2, "/new"), second.echo(turnHeader))
		r.expectTurn(r.expect(200, "GET", current, "", cookie, action(3, "/cart")), "at=n1")
		r.expectAttributes(cookie, `{"cart":[1,2]}`)
	})
}

func TestActionThatHasWaitedForALoginOrLogoutKeepsItsFirstLoad(t *testing.T) {
	r := newRig(t)
	for path, end := range map[string]func(headers ...string){
		"/login":  func(headers ...string) { r.expect(200, "POST", rotatePath, `{"user":"ann"}`, headers...) },
		"/logout": func(headers ...string) { r.expect(204, "DELETE", current, "", headers...) },
	} {
		cookie, first, second := r.twoClicks(path)
		end(cookie, action(1, path), first.echo(turnHeader))
		waited := r.expect(304, "GET", current, "", cookie, action(2, path), waitForTurn, second.echo(proofHeader))
		r.expectTurn(waited, "")
	}
}

func TestActionWithoutItsTurnIsRefused(t *testing.T) {
	const whole = `,"attributes":{"cart":[]},"method":"%s","status":%d,%s`
	r := newRig(t)
	for i, c := range []struct {
		change, method string
		status         int
		reads, outcome string
	}{
		{`"cart":[2]`, "POST", 200, `"read":["cart"]`, ""},
		{`"cart":[2]`, "POST", 200, `"whole":true`, ""},
		{`"theme":1`, "POST", 200, `"whole":true`, ""},
		{`"cart":[2]`, "POST", 200, `"read":["cart"],"byAttribute":true`, ""},
		{`"cart":[2]`, "GET", 302, `"read":["cart"],"byAttribute":true`, "dropped"},
		{`"cart":[2]`, "GET", 200, `"whole":true`, "dropped"},
		{`"id":1`, "POST", 200, `"whole":true,"stamps":["id"]`, ""},
		{`"cart":[2]`, "POST", 200, `"whole":true,"stamps":["cart"]`, "overwritten"},
	} {
		path := "/cart" + strings.Repeat("s", i)
		cookie, first, second := r.twoClicks(path)
		r.expect(200, "POST", save, first.naming(`"attributes":{"cart":[1]}`, ""), cookie, action(1, path))
		body := second.naming(`"attributes":{`+c.change+`}`, fmt.Sprintf(whole, c.method, c.status, c.reads))
		if c.outcome == "" {
			r.expectProblem(409, "conflict", "POST", save, body, cookie, action(2, path))
		} else if got := r.expect(200, "POST", save, body, cookie); got.body["outcome"] != c.outcome {
			t.Errorf("%+v: got %s", c, got.text)
		}
		if c.outcome != "overwritten" {
			r.expectAttributes(cookie, `{"cart":[1]}`)
		}
	}
}

// waitBehind lets some actions on one path wait for another, which returns its turn after a second.
func (r *rig) waitBehind(cookie, holder, waiter string, count int) {
	r.t.Helper()
	path, _, _ := strings.Cut(holder, " ")
	first := r.expect(200, "GET", current, "", cookie, action(100, path))
	var waiting sync.WaitGroup
	for id := range count {
		waiting.Go(func() {
			path, _, _ := strings.Cut(waiter, " ")
			read := r.expectTurn(r.do("GET", current, "", cookie, action(id, path), waitForTurn), "at=n1")
			r.expect(204, "DELETE", turnPath, "", cookie, action(id, waiter), read.echo(turnHeader))
		})
	}
	time.Sleep(time.Second)
	r.expect(204, "DELETE", turnPath, "", cookie, action(100, holder), first.echo(turnHeader))
	waiting.Wait()
}

func TestWaitsNameTheFrameworksRoutesAndTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.waitBehind(r.start(`{}`), "/api/export/sesame /api/export/%7Bname%7D", "/api/cart/tea /api/cart/:item", 1)
		got := fmt.Sprint(r.manager.Reports.Waits(r.tenant.Space, r.manager.Turns)[0].Route)
		for _, w := range r.manager.Reports.Waits(r.tenant.Space, r.manager.Turns) {
			got += fmt.Sprint(" behind ", w.Holder, " ", w.Granted, " ", w.Mean())
		}
		if want := "POST /api/cart/:item behind POST /api/export/{name} 1 1s"; got != want {
			t.Errorf("waits = %s, want %s", got, want)
		}
	})
}

func TestQuietRouteRefusesAnEqualIncrementAndTakesTurnsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		cookie := r.start(`{"n":1}`)
		r.waitBehind(cookie, "/graphql", "/graphql", 16)
		read := r.expectTurn(r.expect(200, "GET", current, "", cookie, action(20, "/graphql")), "")
		body := read.naming(`"attributes":{"n":2}`, `,"attributes":{"n":1},"read":["n"]`)
		r.expect(200, "POST", save, body, cookie, action(20, "/graphql"))
		r.expectProblem(409, "conflict", "POST", save, body, cookie, action(21, "/graphql"))
		r.expectTurn(r.expect(200, "GET", current, "", cookie, action(22, "/graphql")), "at=n1")
	})
}

func TestEqualNewAttributeIsRefusedUnlessTheRequestIsAQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.waitBehind(r.start(`{}`), "/query", "/query", 16)
		for path, want := range map[string]int{"/query": 200, "/add": 409} {
			cookie := r.start(`{"a":1}`)
			slow := r.expect(200, "GET", current, "", cookie, action(1, path))
			body := slow.naming(`"attributes":{"list":["tea"]}`, `,"attributes":{"a":1},"read":["list"]`)
			r.expect(200, "POST", save, body, cookie, action(2, path))
			r.expect(want, "POST", save, body, cookie, action(1, path), slow.echo(turnHeader))
		}
	})
}

// In a stall of the store, the second click stops waiting, and goes on without its turn.
func TestEqualNewAttributeWithoutATurnIsRefusedIfTheRouteCounts(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct {
		path, earlierVisitor string
		want                 int
	}{{"/count", `{"n":5}`, 409}, {"/profile", `{"a":1}`, 200}} {
		click := func(cookie, attributes string, id, want int, read testResponse) {
			t.Helper()
			body := read.naming(`"attributes":{"n":1}`, `,"attributes":`+attributes+`,"read":["n"]`)
			r.expect(want, "POST", save, body, cookie, action(id, c.path), read.echo(turnHeader))
		}
		earlier := r.start(c.earlierVisitor)
		click(earlier, c.earlierVisitor, 1, 200, r.expect(200, "GET", current, "", earlier, action(1, c.path)))

		cookie, first, second := r.twoClicks(c.path)
		second.header.Del(turnHeader)
		click(cookie, `{"cart":[]}`, 1, 200, first)
		click(cookie, `{"cart":[]}`, 2, c.want, second)
	}
}

func TestExemptRouteNeitherWaitsNorBlocksButIsValidated(t *testing.T) {
	r := newRig(t)
	patterns, _ := races.ParsePatterns([]string{"POST /räume/:id"})
	r.tenant.Sessions = *r.manager.ForTenant(r.tenant.Space, sessiondb.Settings{NoWait: patterns})
	cookie, poll := r.start(`{"n":1}`), action(1, "/r%C3%A4ume/tea/poll")
	read := r.expectTurn(r.expect(200, "GET", current, "", cookie, poll), "")
	r.expectTurn(r.expect(200, "GET", current, "", cookie, action(2, "/cart")), "at=n1")
	r.expectTurn(r.expect(200, "GET", current, "", cookie, poll), "")
	body := read.naming(`"attributes":{"n":2}`, `,"attributes":{"n":1},"read":["n"]`)
	r.expect(200, "POST", save, body, cookie, action(2, "/cart"))
	r.expectProblem(409, "conflict", "POST", save, body, cookie, poll)
}

func TestWhichGetsBecomeLinks(t *testing.T) {
	const shopping = `"attributes":{"cart":[],"views":1},"read":["cart","views"]`
	r := newRig(t)
	for i, c := range []struct {
		snapshot, change string
		status, clicks   int
		want             string
	}{
		{shopping, `"cart":[1]`, 303, 1, "at=n1"},
		{shopping, `"cart":[1]`, 200, 1, ""},
		{shopping, `"cart":[1]`, 200, 2, "at=n1"},
		// Now that two pages have collided over the cart, a route that updates it need not collide itself.
		{shopping, `"cart":[1]`, 200, 1, "at=n1"},
		{`"attributes":{"views":1},"read":["cart","views"]`, `"cart":[]`, 200, 1, ""},
		{`"attributes":{"cart":[]},"read":[]`, `"cart":[1]`, 200, 1, ""},
		{shopping, `"views":2`, 200, 2, ""},
		{shopping, `"next":"/cart","flash":"Log in.","csrf":"a"`, 302, 1, ""},
	} {
		cookie := r.start(gjson.Get("{"+c.snapshot+"}", "attributes").Raw)
		link := func(id int) string { return fmt.Sprintf("%s: none %d GET /shop?%c", turnHeader, id, 'a'+i) }
		read := r.expectTurn(r.expect(200, "GET", current, "", cookie, link(0)), "")
		body := read.naming(`"attributes":{`+c.change+`}`,
			fmt.Sprintf(`,%s,"method":"GET","status":%d`, c.snapshot, c.status))
		for id := range c.clicks {
			r.expect(200, "POST", save, body, cookie, link(id))
		}
		if got := r.expect(200, "GET", current, "", cookie, link(3)).header.Get(turnHeader); got != c.want {
			t.Errorf("%+v: %s = %q", c, turnHeader, got)
		}
	}
}

func TestMalformedActionChangesNothingButKeepsNoLogoutOut(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"a":1}`)
	for _, text := range []string{"1", "1 POST", "1 GET /", strings.Repeat("x", maxActionID+1) + " POST /"} {
		header := actionHeader + ": " + text
		r.expectProblem(400, "bad-request", "GET", current, "", cookie, header)
		r.expectProblem(400, "bad-request", "POST", save, `{"attributes":{"a":2}}`, cookie, header)
	}
	r.expectProblem(400, "bad-request", "DELETE", turnPath, "", cookie, action(1, "/"))
	r.expectAttributes(cookie, `{"a":1}`)
	r.expect(204, "DELETE", current, "", cookie, actionHeader+": 1")
}

func TestActionsOverlapWithoutTurnsButLoseNothing(t *testing.T) {
	r := newRig(t)
	r.tenant.Sessions = *r.manager.ForTenant(r.tenant.Space, sessiondb.Settings{NoTurns: true})
	cookie := r.start(`{"cart":[]}`)
	for id, want := range []int{409, 200} {
		read := r.expectTurn(r.expect(200, "GET", current, "", cookie, action(id, "/cart")), "")
		body := read.naming(fmt.Sprintf(`"attributes":{"cart":[%d]}`, id), `,"attributes":{"cart":[]},"read":["cart"]`)
		defer r.expect(want, "POST", save, body, cookie, action(id, "/cart")) // after both loads, the second first
	}
}
