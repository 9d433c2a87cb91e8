package gorilla_test

import (
	"errors"
	"net/http/httptest"
	"testing"

	"klatch/klatchtest"
	"klatch/session"
	"klatch/session/gorilla"
)

// This follows "Changing users" in docs/how-to/session-adapters.md.
func TestSaveAfterDestroyStartsUnrelatedSession(t *testing.T) {
	store := gorilla.New(klatchtest.Open(t).Sessions(), oldKey)
	r, w := request(t, save(t, store)), httptest.NewRecorder()
	inFlight, err := store.New(r, cookieName)
	s, failed := store.New(r, cookieName)
	if err != nil || failed != nil || s.IsNew {
		t.Fatalf("New() = %v, %v with IsNew = %t, want the saved session", err, failed, s.IsNew)
	}

	s.Options.MaxAge = -1
	err = s.Save(r, w)
	clear(s.Values)
	*s.Options = *store.Options
	s.Values["user"] = "bob"
	if err := errors.Join(err, s.Save(r, w)); err != nil {
		t.Fatal(err)
	}

	inFlight.Values["admin"] = true
	if err := inFlight.Save(r, httptest.NewRecorder()); !errors.Is(err, session.ErrGone) {
		t.Errorf("Save() of the previous user = %v, want ErrGone", err)
	}
	cookies := w.Result().Cookies()
	got, err := store.New(request(t, cookies[len(cookies)-1]), cookieName)
	if err != nil || len(got.Values) != 1 || got.Values["user"] != "bob" {
		t.Errorf("got the values %v, %v, want only the new user", got.Values, err)
	}
}
