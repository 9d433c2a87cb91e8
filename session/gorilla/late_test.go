package gorilla_test

import (
	"fmt"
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

func TestLoginReplacesAPlantedCookie(t *testing.T) {
	store := newStores(pair.New(t, nil), oldKey)[0]
	store.User = func(values map[any]any) string {
		name, _ := values["user"].(string)
		return name
	}
	planted, w := save(t, store), httptest.NewRecorder()
	change(store, func(_ *http.Request, s *sessions.Session) any {
		s.Values["user"] = "ann"
		return ""
	})(w, request(t, planted))

	issued := w.Result().Cookies()[0]
	for cookie, want := range map[*http.Cookie]string{planted: "map[]", issued: "map[foo:bar user:ann]"} {
		if got, err := store.New(request(t, cookie), cookieName); err != nil || fmt.Sprint(got.Values) != want {
			t.Errorf("New() = %v, %v, want %s", got.Values, err, want)
		}
	}
}
