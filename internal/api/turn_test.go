package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"klatch/internal/sessiondb"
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

		waits := r.manager.Waits(r.tenant.Space)
		if len(waits) != 1 || waits[0].Path != "/cart" || waits[0].Granted != 1 {
			t.Errorf("waits = %v, want one granted for /cart", waits)
		}

		// An explicit save on a new route keeps the turn.
		body = second.naming(`"attributes":{"cart":[1,2]}`, "")
		r.expectTurn(r.expect(200, "POST", save, body, cookie, action(2, "/cart"), second.echo(turnHeader)), "at=n1")
		r.expectTurn(r.expect(200, "GET", current, "", cookie, action(3, "/cart")), turnBusy)
		r.expect(204, "DELETE", turnPath, "", cookie, action(2, "/cart"), second.echo(turnHeader))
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

// quietAfter is the number of requests without a change after which a route takes no turns.
const quietAfter = 16

func TestQuietRouteTakesTurnsAfterTwoActionsHaveMadeTheSameChange(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"n":1}`)
	var read testResponse
	for id := range quietAfter + 2 {
		if read = r.expect(200, "GET", current, "", cookie, action(id, "/graphql")); id < quietAfter {
			r.expect(204, "DELETE", turnPath, "", cookie, action(id, "/graphql"), read.echo(turnHeader))
		}
	}
	body := r.expectTurn(read, "").naming(`"attributes":{"n":2}`, `,"attributes":{"n":1},"read":["n"]`)
	r.expect(200, "POST", save, body, cookie, action(quietAfter, "/graphql"))
	r.expect(200, "POST", save, body, cookie, action(quietAfter+1, "/graphql"))
	r.expectTurn(r.expect(200, "GET", current, "", cookie, action(quietAfter+2, "/graphql")), "at=n1")
}

func TestRouteThatChangesOnlyStampsTakesNoTurn(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"token":"aaaaaaaaaaaaaaaa"}`)
	for i, want := range append(slices.Repeat([]string{"at=n1"}, quietAfter), "", "") {
		read := r.expectTurn(r.expect(200, "GET", current, "", cookie, action(i, "/graphql")), want)
		body := read.naming(fmt.Sprintf(`"attributes":{"token":"aaaaaaaaaaaaaa%02d","flash":%[1]d}`, i), "")
		r.expect(200, "POST", save, body, cookie, action(i, "/graphql"), read.echo(turnHeader)+lastSave)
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
	r.tenant.Sessions = *r.manager.Tenant(r.tenant.Space, sessiondb.Settings{NoTurns: true})
	cookie := r.start(`{"cart":[]}`)
	for id, want := range []int{409, 200} {
		read := r.expectTurn(r.expect(200, "GET", current, "", cookie, action(id, "/cart")), "")
		body := read.naming(fmt.Sprintf(`"attributes":{"cart":[%d]}`, id), `,"attributes":{"cart":[]},"read":["cart"]`)
		defer r.expect(want, "POST", save, body, cookie, action(id, "/cart")) // after both loads, the second first
	}
}
