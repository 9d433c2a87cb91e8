package gorilla_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/gorilla/sessions"

	"klatch/internal/testkit/pair"
	"klatch/klatchtest"
	"klatch/session"
	"klatch/session/gorilla"
	"klatch/store"
	"klatch/store/memory"
)

// This follows "Changing users" in docs/frameworks/go-adapters.md.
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
	r.Method = http.MethodPost
	if err := inFlight.Save(r, httptest.NewRecorder()); !errors.Is(err, session.ErrGone) {
		t.Errorf("Save() of the previous user = %v, want ErrGone", err)
	}
	cookies := w.Result().Cookies()
	got, err := store.New(request(t, cookies[len(cookies)-1]), cookieName)
	if err != nil || len(got.Values) != 1 || got.Values["user"] != "bob" {
		t.Errorf("got the values %v, %v, want only the new user", got.Values, err)
	}
}

func TestNewIDDoesNotUndoLogout(t *testing.T) {
	store := gorilla.New(klatchtest.Open(t).Sessions(), oldKey)
	for _, test := range []struct{ loggedOut, destroys, refused bool }{
		{destroys: true},
		{loggedOut: true, refused: true},
		{loggedOut: true, destroys: true, refused: true},
	} {
		r, w := request(t, save(t, store)), httptest.NewRecorder()
		destroy := func(s *sessions.Session) {
			s.Options.MaxAge = -1
			if err := s.Save(r, w); err != nil {
				t.Fatal(err)
			}
			*s.Options = *store.Options
		}
		slow, _ := store.New(r, cookieName)
		if other, _ := store.New(r, cookieName); test.loggedOut {
			destroy(other)
		}
		if test.destroys {
			destroy(slow)
		}
		slow.ID = ""
		if err := slow.Save(r, w); errors.Is(err, session.ErrLoggedOut) != test.refused || err != nil && !test.refused {
			t.Errorf("Save() = %v, want %+v", err, test)
		}
	}
}

// unconfirmed is a store whose writes are visible, but not confirmed as durable.
type unconfirmed struct{ store.Store }

func (unconfirmed) Barrier() store.Barrier {
	return func(context.Context) error { return store.ErrAmbiguous }
}

func TestSaveLogoutRetryNeedsDurableDelete(t *testing.T) {
	backing := memory.New(memory.Options{})
	t.Cleanup(func() { backing.Close() })
	nodes := pair.New(t, unconfirmed{backing})
	var id atomic.Value
	browser := pair.Browse(t, newStores(nodes, oldKey).handler(func(store *gorilla.Store) http.Handler {
		mux := example(store)
		mux.HandleFunc("/id", change(store, func(_ *http.Request, s *sessions.Session) any {
			id.Store(s.ID)
			return ""
		}))
		return mux
	}))
	browser.Expect("/", "1")
	browser.Expect("/id", "")
	if err := nodes[0].Delete(t.Context(), id.Load().(string)); err != nil {
		t.Fatal(err)
	}
	if status, _ := browser.Get("/logout"); status != http.StatusServiceUnavailable {
		t.Errorf("GET /logout: got status %d, want 503", status)
	}
}
