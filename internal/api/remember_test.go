package api

import (
	"crypto/rand"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
)

const (
	rememberPath = "/v1/session/remember"
	tokenPath    = "/v1/remember"
)

// device is a browser of ann in the shop that has a session and a remember token.
type device struct{ cookie, id, token string }

func (r *rig) rememberedDevice() device {
	r.t.Helper()
	d := device{token: rand.Text()}
	d.cookie, d.id = r.logIn(shop)
	for range 2 { // the second is a retry
		r.expect(204, "PUT", rememberPath, fmt.Sprintf(`{"token":%q,"idle":"1h"}`, d.token), d.cookie, shop)
	}
	return d
}

func (r *rig) expectRemembered(d device, want bool) {
	r.t.Helper()
	got := r.do("GET", tokenPath, "", rememberHeader+": "+d.token, shop)
	if want && got.body["user"] != "ann" || !want && got.status != 404 {
		r.t.Errorf("GET %s = %d %s, want remembered = %t", tokenPath, got.status, got.text, want)
	}
}

// returnWith logs a device in by its token.
func (r *rig) returnWith(status int, d device) device {
	r.t.Helper()
	d.cookie, d.id = r.logIn(shop)
	r.expect(status, "PUT", rememberPath, fmt.Sprintf(`{"token":%q}`, d.token), d.cookie, shop)
	return d
}

func TestEveryLogoutEndsTheRememberToken(t *testing.T) {
	for name, logOut := range map[string]func(*rig, device){
		"delete":       func(r *rig, d device) { r.expect(204, "DELETE", "/v1/session", "", d.cookie, shop, opKey) },
		"delete by ID": func(r *rig, d device) { r.expect(204, "DELETE", "/v1/sessions/"+d.id, "") },
		"unbind":       func(r *rig, d device) { r.expect(200, "POST", savePath, `{"user":""}`, d.cookie, shop) },
		"other user":   func(r *rig, d device) { r.expect(200, "POST", rotatePath, `{"user":"bob"}`, d.cookie, shop) },
		"other user in place": func(r *rig, d device) {
			r.expect(200, "POST", savePath, `{"user":"bob","keepSecret":true}`, d.cookie, shop)
		},
		"revocation": func(r *rig, _ device) { r.expect(204, "DELETE", "/v1/users/ann/sessions", "", shop) },
		"operator":   func(r *rig, _ device) { r.expect(204, "DELETE", "/v1/users/ann/sessions", "") },
		"everyone": func(r *rig, _ device) {
			if _, err := logoutall.Of(r.manager.Scope).LogoutAll(r.t.Context()); err != nil {
				r.t.Fatal(err)
			}
		},
		"other devices": func(r *rig, _ device) {
			laptop, _ := r.logIn(shop)
			r.expect(200, "POST", rotatePath, `{"logoutOthers":true}`, laptop, shop)
		},
		"eviction": func(r *rig, _ device) {
			r.limitSessions(1, rules.DropOldest)
			r.logIn(shop)
		},
		"delete after a rotation": func(r *rig, d device) {
			slow := r.read(d.cookie).proof()
			r.expect(200, "POST", rotatePath, `{}`, d.cookie, shop)
			r.expect(204, "DELETE", "/v1/session", "", d.cookie, shop, slow)
		},
		"forget": func(r *rig, d device) { r.expect(204, "DELETE", tokenPath, "", rememberHeader+": "+d.token, shop) },
		"new token": func(r *rig, d device) {
			r.expect(204, "PUT", rememberPath, fmt.Sprintf(`{"token":%q,"idle":"1h"}`, rand.Text()), d.cookie, shop)
		},
	} {
		for _, hasReturned := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", hasReturned), func(t *testing.T) {
				onBothTransports(t, func(_ *testing.T, r *rig) {
					d := r.rememberedDevice()
					if hasReturned {
						time.Sleep(40 * time.Minute)
						r.expect(404, "GET", "/v1/session", "", d.cookie)
						d = r.returnWith(204, d)
					}
					r.expectRemembered(d, true)
					logOut(r, d)
					r.expectRemembered(d, false)
				})
			})
		}
	}
}

func TestRememberTokenOutlivesWhatIsNoLogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.limitSessions(2, rules.Refuse)
		phone, laptop := r.rememberedDevice(), r.rememberedDevice()
		if got := len(r.devices(shop)); got != 2 {
			t.Errorf("ann has %d devices, want 2", got)
		}
		r.expect(204, "DELETE", "/v1/session", "", laptop.cookie, shop)
		r.expect(204, "DELETE", "/v1/users/ann/sessions", "", wiki)
		r.expect(412, "DELETE", "/v1/session", "", phone.cookie, shop, `If-Match: "1"`)
		r.expect(200, "POST", rotatePath, `{"user":"ann"}`, phone.cookie, shop)
		r.expect(204, "DELETE", "/v1/session", "", phone.cookie, shop) // the old cookie may be a thief's
		for range 3 {
			time.Sleep(50 * time.Minute)
			r.expectRemembered(phone, true)
		}
		time.Sleep(70 * time.Minute)
		r.expectRemembered(phone, false)
	})
}

func TestRememberTokensOfADoubleClickEndTogether(t *testing.T) {
	for kept := range 2 {
		r := newRig(t)
		created := r.expect(201, "POST", "/v1/sessions", `{"attributes":{"cart":1}}`, shop)
		guest := fmt.Sprint(sessionHeader, ": ", created.body["secret"])
		var clicks [2]device
		for i := range clicks {
			secret := rand.Text()
			login := fmt.Sprintf(`{"user":"ann","automatic":true,"secret":%q}`, secret)
			r.expect(200, "POST", rotatePath, login, guest, shop)
			clicks[i] = device{cookie: sessionHeader + ": " + secret, token: rand.Text()}
			body := fmt.Sprintf(`{"token":%q,"idle":"1h"}`, clicks[i].token)
			r.expect(204, "PUT", rememberPath, body, clicks[i].cookie, shop)
		}
		r.expectRemembered(clicks[0], true)
		r.expectRemembered(clicks[1], true)
		r.expect(204, "DELETE", "/v1/session", "", clicks[kept].cookie, shop)
		r.expectRemembered(clicks[0], false)
		r.expectRemembered(clicks[1], false)
	}
}

func TestRememberTokenIsNoSession(t *testing.T) {
	r := newRig(t)
	d := r.rememberedDevice()
	r.expect(404, "GET", "/v1/session", "", sessionHeader+": "+d.token)
	r.expect(404, "GET", tokenPath, "", rememberHeader+": "+d.token, wiki)
	r.expect(404, "GET", tokenPath, "", rememberHeader+d.cookie[len(sessionHeader):])
	if ids, _ := r.list("sessions", "id", ""); len(ids) != 1 {
		t.Errorf("the listing has %q, want only %s", ids, d.id)
	}
	r.expect(404, "PUT", rememberPath, fmt.Sprintf(`{"token":%q,"idle":"1h"}`, rand.Text()), r.start(`{}`))
	for _, body := range []string{`{}`, `{"token":"short"}`, fmt.Sprintf(`{"token":%q,"idle":"1ms"}`, rand.Text())} {
		r.expect(400, "PUT", rememberPath, body, d.cookie)
	}
	r.expectRemembered(d, true)
}

func TestLoginByTokenDoesNotUndoALogout(t *testing.T) {
	r := newRig(t)
	d := r.rememberedDevice()
	r.expectRemembered(d, true) // a request has checked the token, and then Ann logs out everywhere
	r.expect(204, "DELETE", "/v1/users/ann/sessions", "", shop)
	r.expect(404, "GET", "/v1/session", "", r.returnWith(409, d).cookie)
}

// The browser restarts, and restores three tabs. Each login evicts the session before it.
func TestDeviceKeepsItsTokenWhenItEvictsItsOwnSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.limitSessions(1, rules.DropOldest)
		d := r.rememberedDevice()
		time.Sleep(time.Minute)
		for range 3 {
			d = r.returnWith(204, d)
		}
		time.Sleep(time.Minute)
		r.expectRemembered(d, true)

		r.logIn(shop)
		time.Sleep(time.Minute)
		r.returnWith(409, d)
	})
}

// The tabs overlap: one checks the token between another's login and its use of the token, and then evicts its session.
func TestOverlappingTabsOfOneDeviceAreAllServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.limitSessions(1, rules.DropOldest)
		d := r.rememberedDevice()
		use := func(cookie string) {
			r.expect(204, "PUT", rememberPath, fmt.Sprintf(`{"token":%q}`, d.token), cookie, shop)
		}
		first, _ := r.logIn(shop)
		var checking sync.WaitGroup
		checking.Go(func() { r.expectRemembered(d, true) })
		synctest.Wait()
		second, _ := r.logIn(shop)
		use(first)
		use(second)
		checking.Wait()
		time.Sleep(time.Minute)
		r.expectRemembered(d, true)
	})
}
