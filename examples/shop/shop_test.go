package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch"
	"klatch/klatchtest"
)

// fakeDatabase sells tea, and accepts the password "secret". Only ann is an administrator.
type fakeDatabase struct{ cents, queries int }

func (db *fakeDatabase) Products(context.Context) ([]product, error) {
	db.queries++
	return []product{{"Tea", db.cents}}, nil
}

func (db *fakeDatabase) SetPrice(_ context.Context, _ string, cents int) error {
	db.cents = cents
	return nil
}

func (db *fakeDatabase) Authenticate(_ context.Context, user, password string) (bool, error) {
	if password != "secret" {
		return false, errWrongPassword
	}
	return user == "ann", nil
}

// tab is a browser tab on a shop that has a node of its own.
type tab struct {
	t       *testing.T
	node    *klatch.Node
	db      *fakeDatabase
	shop    http.Handler
	cookies []*http.Cookie
}

func newTab(t *testing.T) *tab {
	node, db := klatchtest.Open(t), &fakeDatabase{cents: 250}
	return &tab{t: t, node: node, db: db, shop: newShop(node, db)}
}

func form(path, fields string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(fields))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

// send serves r with the tab's cookie, and returns the response body.
func (b *tab) send(r *http.Request, wantStatus int) []byte {
	b.t.Helper()
	for _, cookie := range b.cookies {
		r.AddCookie(cookie)
	}
	w := httptest.NewRecorder()
	if b.shop.ServeHTTP(w, r); w.Code != wantStatus {
		b.t.Fatalf("%s %s: got status %d and %q, want %d", r.Method, r.URL, w.Code, w.Body, wantStatus)
	}
	if set := w.Result().Cookies(); len(set) > 0 {
		b.cookies = set
	}
	return w.Body.Bytes()
}

func (b *tab) home() (p page) {
	b.t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Accept", "application/json")
	if err := json.Unmarshal(b.send(r, http.StatusOK), &p); err != nil {
		b.t.Fatal(err)
	}
	return p
}

func TestHomeGreetsUser(t *testing.T) {
	b := newTab(t)
	r := klatchtest.Login(t, b.node, httptest.NewRequest(http.MethodGet, "/", nil), "bob", nil)
	if html := string(b.send(r, http.StatusOK)); !strings.Contains(html, "Hello bob") {
		t.Errorf("got page %q, want a greeting for bob", html)
	}
}

func TestLoginKeepsCartAndShowsFlashOnce(t *testing.T) {
	b := newTab(t)
	b.send(form("/cart", "product=Tea"), http.StatusSeeOther)
	b.send(form("/cart", "product=Gold"), http.StatusNotFound)
	b.send(form("/login", "user=bob&password=guess"), http.StatusSeeOther)
	if p := b.home(); p.User != "" || p.Flash != "Wrong name or password." {
		t.Errorf("after a wrong password: got %+v, want no user and an error message", p)
	}
	b.send(form("/login", "user=bob&password=secret"), http.StatusSeeOther)
	for _, flash := range []string{"Welcome back!", ""} {
		if p := b.home(); p.User != "bob" || p.Cart["Tea"] != 1 || p.Flash != flash {
			t.Errorf("got %+v, want bob with one tea and flash %q", p, flash)
		}
	}
}

func TestNextUserInheritsNothing(t *testing.T) {
	b := newTab(t)
	b.send(form("/login", "user=ann&password=secret"), http.StatusSeeOther)
	b.send(form("/cart", "product=Tea"), http.StatusSeeOther)
	b.send(form("/login", "user=bob&password=secret"), http.StatusSeeOther)
	if p := b.home(); p.User != "bob" || p.Admin || p.Cart["Tea"] != 0 {
		t.Errorf("got %+v, want bob with an empty cart and no privileges", p)
	}
}

func TestPriceIsCachedUntilAdministratorChangesIt(t *testing.T) {
	b := newTab(t)
	b.home()
	b.send(klatchtest.Login(t, b.node, form("/price", "product=Tea&cents=1"), "bob", nil), http.StatusForbidden)
	if cents := b.home().Products[0].Cents; cents != 250 || b.db.queries != 1 {
		t.Errorf("got %d cents after %d queries, want 250 after one", cents, b.db.queries)
	}
	admin := map[string]any{"admin": true}
	b.send(klatchtest.Login(t, b.node, form("/price", "product=Tea&cents=-1"), "ann", admin), http.StatusBadRequest)
	b.send(klatchtest.Login(t, b.node, form("/price", "product=Tea&cents=300"), "ann", admin), http.StatusSeeOther)
	if cents := b.home().Products[0].Cents; cents != 300 {
		t.Errorf("got %d cents after the change, want 300", cents)
	}
}

func TestCrossSiteFormIsRefused(t *testing.T) {
	r := form("/cart", "product=Tea")
	r.Header.Set("Sec-Fetch-Site", "cross-site")
	newTab(t).send(r, http.StatusForbidden)
}

func TestLivePricesNeedLogin(t *testing.T) {
	newTab(t).send(httptest.NewRequest(http.MethodGet, "/live", nil), http.StatusUnauthorized)
}
