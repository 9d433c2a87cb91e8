package gorilla_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gorilla/sessions"

	"klatch/internal/testkit/pair"
)

func TestOldCookieHasAnEmptySessionAndGetsNoCookie(t *testing.T) {
	stores := newStores(pair.New(t, nil), oldKey)
	old := save(t, stores[0])
	change(stores[0], func(_ *http.Request, s *sessions.Session) any {
		s.ID = ""
		return ""
	})(httptest.NewRecorder(), request(t, old))

	w := httptest.NewRecorder()
	change(stores[1], func(_ *http.Request, s *sessions.Session) any {
		if len(s.Values) > 0 || !s.IsNew {
			t.Errorf("Values = %v and IsNew = %t, want a new session", s.Values, s.IsNew)
		}
		s.Values["seen"] = 1
		return ""
	})(w, request(t, old))
	if cookies := w.Result().Cookies(); w.Code != http.StatusOK || len(cookies) > 0 {
		t.Errorf("got %d with the cookies %v, want 200 and none", w.Code, cookies)
	}
}
