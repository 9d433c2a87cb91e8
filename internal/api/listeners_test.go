package api

import (
	"net/http"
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
		r.expect(http.StatusNoContent, "DELETE", handled+"?handled", "")
		r.expectProblem(http.StatusNotFound, "session-gone", "DELETE", handled+"?handled", "")
		time.Sleep(6 * time.Second)

		claims := claim()
		if got, want := claims.Get("#.session.attributes|@ugly").Raw, `[{"n":1}]`; got != want {
			t.Fatalf("claimed %s, want %s", got, want)
		}
		r.expect(http.StatusNoContent, "DELETE", "/v1/listeners/shop/claims/"+claims.Get("0.receipt").Str, "")
		time.Sleep(2 * time.Minute)
		if got := claim().Raw; got != "[]" {
			t.Errorf("claimed %s after the acknowledgement, want none", got)
		}

		r.expect(http.StatusBadRequest, "POST", "/v1/sessions", `{"listener":"a/b"}`)
		r.expect(http.StatusBadRequest, "POST", "/v1/listeners/a.b/claims", "")
		r.expect(http.StatusBadRequest, "DELETE", "/v1/listeners/shop/claims/1", "")
	})
}
