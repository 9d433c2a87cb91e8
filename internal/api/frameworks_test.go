package api

import (
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/gjson"
)

// These tests cover what the frameworks' adapters need beyond the session model.

const regenerate = `{"login":true,"clear":true,"attributes":{"user":1}}`

func TestUnnamedLoginDoesNotUndoLogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		old := r.start(`{"user":1}`)
		slow := r.read(old).echo(proofHeader)
		r.expect(204, "DELETE", "/v1/session", "", old)
		r.expectProblem(409, "session-logged-out", "POST", rotate, regenerate, old, slow)
		time.Sleep(time.Hour) // the tombstone is gone
		r.expectProblem(409, "session-logged-out", "POST", rotate, regenerate, old, slow)

		old = r.start(`{"user":1}`)
		logout := r.read(old).echo(proofHeader)
		current := r.expect(200, "POST", rotate, regenerate, old).issued()
		r.expect(404, "GET", "/v1/session", "", old)
		r.expect(204, "DELETE", "/v1/session", "", old, logout)
		r.expect(404, "GET", "/v1/session", "", current)
	})
}

func TestUnnamedLoginSurvivesRepetitionAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		old := r.start(`{"cart":1}`)
		for _, read := range []testResponse{r.read(old), r.read(old)} {
			got := r.expect(200, "POST", rotate, `{"login":true}`, old, read.echo(proofHeader))
			r.expectAttributes(got.issued(), `{"cart":1}`)
		}

		_, short := r.create(`{"idle":"1s"}`)
		time.Sleep(2 * time.Second)
		r.expect(404, "POST", rotate, `{"login":true}`, short.issued(), short.echo(proofHeader))
		r.expect(200, "POST", rotate, regenerate, short.issued(), short.echo(proofHeader))
	})
}

func TestUnnamedLoginOutlastsOnlyOwnRevocation(t *testing.T) {
	r := newRig(t)
	_, own := r.create(`{"user":"ann"}`)
	thief := r.read(own.issued()).echo(proofHeader)
	for range 2 { // the response is lost
		r.expect(204, "DELETE", "/v1/users/ann/sessions", "", own.echo(proofHeader))
	}
	r.expectProblem(409, "session-logged-out", "POST", rotate, `{"login":true}`, own.issued(), thief)
	r.expect(404, "POST", save, `{"user":"ann","keepSecret":true}`, own.issued(), own.echo(proofHeader))
	got := r.expect(200, "POST", rotate, `{"login":true}`, own.issued(), own.echo(proofHeader))
	if r.read(got.issued()).body["user"] != "ann" {
		t.Errorf("session = %s, want that of ann", got.text)
	}
}

func TestLoginOptionsBelongToOneRoute(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{}`)
	r.expect(400, "POST", save, `{"login":true}`, cookie)
	r.expect(400, "POST", save, `{"keepSecret":true}`, cookie)
	r.expect(400, "POST", rotate, `{"login":true,"user":"ann"}`, cookie)
	r.expect(400, "POST", rotate, `{"keepSecret":true,"user":"ann"}`, cookie)
	r.expect(400, "POST", rotate, `{"weakSecret":"short"}`, cookie)
}

func TestNoCookieNamesWeakSecret(t *testing.T) {
	r := newRig(t)
	secret := rand.Text()
	_, created := r.create(`{"weakSecret":"` + secret + `","attributes":{"n":1}}`)
	if created.header.Get(setCookieHeader) != "" || created.body["secret"] != nil {
		t.Errorf("got %v %s, want neither a cookie nor a secret", created.header, created.text)
	}
	r.expect(404, "GET", "/v1/session", "", sessionHeader+": "+secret)
	weak := weakSessionHeader + ": " + secret
	r.expect(200, "POST", save, `{"user":"ann","keepSecret":true}`, weak)
	r.expectAttributes(r.expect(200, "POST", rotate, `{}`, weak).issued(), `{"n":1}`)
}

func TestPassiveCallsLetLifetimeCountFromLastSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		path, _ := r.create(`{"idle":"10s"}`)
		time.Sleep(8 * time.Second)
		r.expect(200, "POST", path+"/save", `{}`)
		time.Sleep(8 * time.Second)
		lock := r.expect(200, "POST", path+"/lock?passive", "").echo(lockHeader)
		r.expect(200, "PUT", path+"/lock?passive", "", lock)
		r.expect(204, "DELETE", path+"/lock", "", lock)
		time.Sleep(3 * time.Second)
		r.expect(404, "GET", path, "")
	})
}

func TestReplacedMemberKeepsItsPosition(t *testing.T) {
	r := newRig(t)
	cookie := r.start(`{"cart":{"pen":{"n":1,"gift":true},"ink":{},"tea":1}}`)
	r.expect(200, "POST", save, `{"delete":[["cart","pen"],["cart","tea"],["cart","a"],["cart","z"]],`+
		`"merge":{"cart":{"pen":{"n":2},"z":{},"a":{}}}}`, cookie)
	want := `{"pen":{"n":2},"ink":{},"z":{},"a":{}}`
	if got := gjson.Get(r.read(cookie).text, "attributes.cart").Raw; got != want {
		t.Errorf("cart = %s, want %s", got, want)
	}
}

func TestNamedClaimReportsGoneSessions(t *testing.T) {
	r := newRig(t)
	_, live := r.create(`{}`)
	_, plain := r.create(`{"user":"ann"}`)
	_, listened := r.create(`{"user":"ann","listener":"shop"}`)
	r.expect(204, "DELETE", "/v1/users/ann/sessions", "")
	body := fmt.Sprintf(`{"sessions":[%q,%q,%q]}`, live.body["id"], plain.body["id"], listened.body["id"])
	for _, want := range []string{"[1,1]", "[0,2]"} {
		got := r.expect(200, "POST", "/v1/listeners/shop/claims", body).text
		if gjson.Get(got, "[claims.#,gone.#]").Raw != want {
			t.Errorf("got %s, want %s sessions claimed and gone", got, want)
		}
	}
}
