package adaptertest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	upstream "github.com/alexedwards/scs/v2"
	"github.com/gorilla/sessions"

	"klatch/session"
	"klatch/session/gorilla"
	"klatch/session/scs"
)

// request is a request's session in either library.
type request interface {
	set(key, value string)
	remove(key string)
	renew() error
	destroy() error
	save() (cookie string, err error)
	values() string
}

// library begins a request. If named is set, the store has the option User.
type library func(t *testing.T, node *session.Manager, cookie string, named bool) request

var libraries = map[string]library{"scs": beginSCS, "gorilla": beginGorilla}

// scsDefaults is created once, because upstream.New starts a goroutine that never exits.
var scsDefaults = upstream.New()

type scsRequest struct {
	*upstream.SessionManager
	ctx context.Context
}

func beginSCS(t *testing.T, node *session.Manager, cookie string, named bool) request {
	var opts scs.Options
	if named {
		opts.User = func(values map[string]any) string {
			user, _ := values["user"].(string)
			return user
		}
	}
	manager := *scsDefaults
	manager.Store = scs.New(node, opts)
	ctx, err := manager.Load(t.Context(), cookie)
	check(t, err)
	return scsRequest{&manager, ctx}
}

func (r scsRequest) set(key, value string) { r.Put(r.ctx, key, value) }
func (r scsRequest) remove(key string)     { r.Remove(r.ctx, key) }
func (r scsRequest) renew() error          { return r.RenewToken(r.ctx) }
func (r scsRequest) destroy() error        { return r.Destroy(r.ctx) }

func (r scsRequest) save() (string, error) {
	token, _, err := r.Commit(r.ctx)
	return token, err
}

func (r scsRequest) values() string {
	values := map[string]any{}
	for _, key := range r.Keys(r.ctx) {
		values[key] = r.Get(r.ctx, key)
	}
	return fmt.Sprint(values)
}

type gorillaRequest struct {
	*sessions.Session
	http *http.Request
}

func beginGorilla(t *testing.T, node *session.Manager, cookie string, named bool) request {
	store := gorilla.New(node, make([]byte, 32))
	if named {
		store.User = func(values map[any]any) string {
			user, _ := values["user"].(string)
			return user
		}
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	if cookie != "" {
		r.AddCookie(&http.Cookie{Name: "session", Value: cookie})
	}
	loaded, err := store.Get(r, "session")
	check(t, err)
	return gorillaRequest{loaded, r}
}

func (r gorillaRequest) set(key, value string) { r.Values[key] = value }
func (r gorillaRequest) remove(key string)     { delete(r.Values, key) }
func (r gorillaRequest) values() string        { return fmt.Sprint(r.Values) }

func (r gorillaRequest) renew() error {
	r.ID = ""
	return nil
}

func (r gorillaRequest) destroy() error {
	options := *r.Options
	r.Options.MaxAge = -1
	_, err := r.save()
	clear(r.Values)
	*r.Options = options
	return err
}

func (r gorillaRequest) save() (cookie string, err error) {
	w := httptest.NewRecorder()
	err = r.Save(r.http, w)
	for _, set := range w.Result().Cookies() {
		cookie = set.Value
	}
	return cookie, err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
