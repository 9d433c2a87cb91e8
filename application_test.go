package klatch_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	. "klatch"
	"klatch/internal/testkit/nodetest"
	"klatch/session"
)

func TestOpenRequiresANameWithAStore(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	for _, config := range []Config{
		{Store: store},
		{Settings: map[string]string{"store.url": store}},
		{Store: "memory:", Application: strings.Repeat("x", 257)},
	} {
		if _, err := Open(config); err == nil || !strings.Contains(err.Error(), "Application: ") {
			t.Errorf("Open(%+v) = %v, want an error that names Application", config, err)
		}
	}
}

func TestProgramsShareUsersOnlyUnderOneName(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	shop := nodetest.Open(t, Config{Application: "shop", Store: store, Gossip: "127.0.0.1:0"})
	twin := nodetest.Open(t, Config{Application: "shop", Store: store, Gossip: "127.0.0.1:0"})
	wiki := nodetest.Open(t, Config{Application: "wiki", Store: store, Gossip: "127.0.0.1:0"})
	ctx := t.Context()
	events, err := wiki.Events(ctx, "user:admin")
	if err != nil {
		t.Fatal(err)
	}
	admin, cookie, err := shop.Sessions().Create(ctx, session.Draft{User: "admin"})
	if err != nil {
		t.Fatal(err)
	}
	userIn := func(node *Node) (user string) {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
		node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			user = session.From(r).User()
		})).ServeHTTP(httptest.NewRecorder(), r)
		return user
	}
	if got := [2]string{userIn(twin), userIn(wiki)}; got != [2]string{"admin", ""} {
		t.Errorf("the users in the shop and the wiki = %q, want admin and nobody", got)
	}

	own, _, err := wiki.Sessions().Create(ctx, session.Draft{User: "admin"})
	if err != nil {
		t.Fatal(err)
	}
	for event := range events {
		if event.Cause == "reset" { // a peer has joined
			continue
		}
		if event.Session != own.ID() {
			t.Errorf("the wiki's first event is %+v, want one of its own session", event)
		}
		break
	}
	if devices, err := wiki.Sessions().Devices(ctx, "admin"); err != nil || len(devices) != 1 {
		t.Errorf("the wiki's Devices() = %v, %v, want only its own", devices, err)
	}
	other := wiki.Sessions()
	if err := errors.Join(other.LogoutUser(ctx, "admin"), other.Delete(ctx, admin.ID())); err != nil {
		t.Fatal(err)
	}
	if _, err := wiki.Sessions().Load(ctx, own.ID(), session.LoadOptions{}); !errors.Is(err, session.ErrNotFound) {
		t.Errorf("loading the wiki's session after LogoutUser = %v, want ErrNotFound", err)
	}
	if got := userIn(shop); got != "admin" {
		t.Errorf("the shop's user after the wiki's logouts = %q, want admin", got)
	}
	if err := other.LogoutUserIn(ctx, "admin", "shop"); err != nil || userIn(shop) != "" {
		t.Errorf("LogoutUserIn(shop) = %v and leaves the user %q, want nobody", err, userIn(shop))
	}
}
