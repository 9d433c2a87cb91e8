package api

import (
	"fmt"
	"net/http"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/gjson"
)

func TestListenerDeliversUnhandledEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := func() gjson.Result {
			return gjson.Get(r.expect(http.StatusOK, "POST", "/v1/listeners/shop/claims", "").text, "claims")
		}
		expired, _ := r.create(`{"idle":"5s","attributes":{"n":1}}`)
		r.expect(http.StatusOK, "POST", expired+"/save", `{"listener":"shop"}`)
		r.create(`{"idle":"5s","listener":"shop2"}`)
		handled, _ := r.create(`{"listener":"shop"}`)
		receipt := r.expect(http.StatusNoContent, "DELETE", handled+"?handled", "").header.Get("Klatch-Receipt")
		r.expect(http.StatusNoContent, "DELETE", "/v1/listeners/shop/claims/"+receipt, "")
		r.expectProblem(http.StatusNotFound, "session-gone", "DELETE", handled+"?handled", "")
		abandoned, _ := r.create(`{"listener":"shop","attributes":{"n":2}}`)
		r.expect(http.StatusNoContent, "DELETE", abandoned+"?handled", "")
		time.Sleep(6 * time.Second)

		claims := claim()
		if got, want := claims.Get("#.session.attributes|@ugly").Raw, `[{"n":1}]`; got != want {
			t.Fatalf("claimed %s, want %s", got, want)
		}
		r.expect(http.StatusNoContent, "DELETE", "/v1/listeners/shop/claims/"+claims.Get("0.receipt").Str, "")
		time.Sleep(2 * time.Minute)
		if got, want := claim().Get("#.session.attributes|@ugly").Raw, `[{"n":2}]`; got != want {
			t.Errorf("claimed %s, want only the unacknowledged %s", got, want)
		}

		r.expect(http.StatusBadRequest, "POST", "/v1/sessions", `{"listener":"a/b"}`)
		r.expect(http.StatusBadRequest, "POST", "/v1/listeners/a.b/claims", "")
		r.expect(http.StatusBadRequest, "DELETE", "/v1/listeners/shop/claims/1", "")
	})
}

func TestListenerGivesTheHolderAHeadStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		expect := func(body, want string) {
			t.Helper()
			response := r.expect(http.StatusOK, "POST", "/v1/listeners/shop/claims", body).text
			if got := gjson.Get(response, "claims.#.session.user").Raw; got != want {
				t.Errorf("%s claimed %s, want %s", body, got, want)
			}
		}
		held, _ := r.create(`{"idle":"5s","listener":"shop","user":"held"}`)
		live, _ := r.create(`{"listener":"shop","user":"live"}`)
		foreign, _ := r.create(`{"idle":"5s","listener":"other","user":"foreign"}`)
		r.create(`{"idle":"5s","listener":"shop","user":"orphan"}`)
		named := fmt.Sprintf(`{"sessions":[%q,%q,%q]}`, path.Base(held), path.Base(live), path.Base(foreign))
		expect(named, `[]`)
		time.Sleep(6 * time.Second)
		expect(`{"sessions":[]}`, `[]`)
		expect(`{"headStart":"15s"}`, `[]`)
		expect(named, `["held"]`)
		expect(named, `[]`)
		time.Sleep(15 * time.Second)
		expect(`{"headStart":"15s"}`, `["orphan"]`)
		time.Sleep(50 * time.Second)
		expect(`{"headStart":"15s"}`, `["held"]`) // it was not acknowledged

		for _, body := range []string{`{"sessions":["x"]}`, `{"headStart":"never"}`, `{"headStart":"11m"}`} {
			r.expect(http.StatusBadRequest, "POST", "/v1/listeners/shop/claims", body)
		}
	})
}
