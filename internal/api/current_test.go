package api

import (
	"cmp"
	"net/http"
	"strings"
	"testing"

	"klatch/internal/sessiondb"
)

// browser simulates a browser and its web application, which relays cookies between the browser and the API.
type browser struct {
	*rig
	cookie *http.Cookie
}

func newBrowser(r *rig, created testResponse) *browser {
	b := &browser{rig: r}
	b.receive(created)
	return b
}

func (b *browser) receive(a testResponse) {
	if line := a.header.Get("Klatch-Set-Cookie"); line != "" {
		cookie, err := http.ParseSetCookie(line)
		if err != nil {
			b.t.Fatal(err)
		}
		b.cookie = cookie
	}
}

func (b *browser) do(status int, method, path, body string, headers ...string) (a testResponse, setCookie bool) {
	b.t.Helper()
	a = b.expect(status, method, path, body, append(headers, "Klatch-Session: "+b.cookie.Value)...)
	b.receive(a)
	return a, a.header.Get("Klatch-Set-Cookie") != ""
}

func TestRotateToAnotherUserStartsEmptySession(t *testing.T) {
	for _, login := range []struct {
		body              string
		inherit, remember bool
	}{
		{`{}`, true, true},
		{`{"user":"ann"}`, true, true},
		{`{"user":"bob"}`, false, false},
		{`{"user":"bob","remember":true}`, false, true},
	} {
		r := newRig(t)
		_, created := r.create(`{"attributes":{"admin":true}}`)
		b := newBrowser(r, created)
		b.do(http.StatusOK, http.MethodPost, "/v1/session/rotate", `{"user":"ann","remember":true}`)
		got, _ := b.do(http.StatusOK, http.MethodPost, "/v1/session/rotate", login.body)
		if strings.Contains(got.text, "admin") != login.inherit || (b.cookie.MaxAge > 0) != login.remember {
			t.Errorf("%s: got %s with Max-Age %d, want values kept = %t and a persistent cookie = %t",
				login.body, got.text, b.cookie.MaxAge, login.inherit, login.remember)
		}
	}
}

func TestCookieSessionLifecycle(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{"attributes":{"n":1}}`)
	b, location := newBrowser(r, created), ""
	token, ok := sessiondb.ParseToken(b.cookie.Value)
	if !ok || string(token.Secret) != created.body["secret"] || !b.cookie.HttpOnly || b.cookie.Secure {
		t.Fatalf("cookie = %v, want HttpOnly, not Secure, with the secret in %s", b.cookie, created.text)
	}
	for _, step := range []struct {
		method, path, body string
		status             int
		want               string
		setCookie          bool
	}{
		{http.MethodGet, "/v1/session", "", 200, `"n":1`, false},
		{http.MethodPatch, "/v1/session", `{"n":2}`, 200, `"n":2`, true},
		{http.MethodPatch, "/v1/session", `{"n":2}`, 200, `"n":2`, false},
		{http.MethodPut, "/v1/session", `{"m":3}`, 200, `"m":3`, true},
		{http.MethodPost, "/v1/session/rotate", `{"user":"ann"}`, 200, `"user":"ann"`, true},
		{http.MethodGet, "/v1/session?passive=true", "", 200, `"m":3`, false},
		{http.MethodPost, "/v1/session/lock", `{}`, 200, `"token":`, false},
		{http.MethodDelete, "/v1/session", "", 204, "", true},
	} {
		before := b.cookie.Value
		got, set := b.do(step.status, step.method, step.path, step.body)
		location = cmp.Or(got.header.Get("Location"), location)
		if !strings.Contains(got.text, step.want) || set != step.setCookie {
			t.Errorf("%s %s: cookie set %t, want %t: %s", step.method, step.path, set, step.setCookie, got.text)
		}
		old, _ := sessiondb.ParseToken(before)
		now, _ := sessiondb.ParseToken(b.cookie.Value)
		rotated := now.Secret != old.Secret
		if rotated != (strings.HasSuffix(step.path, "rotate") || step.method == http.MethodDelete) {
			t.Errorf("%s %s: secret changed = %t, want %t", step.method, step.path, rotated, !rotated)
		}
		for _, secret := range []sessiondb.Secret{old.Secret, now.Secret} {
			if secret != "" && strings.Contains(got.text, string(secret)) {
				t.Errorf("%s %s leaks the secret: %s", step.method, step.path, got.text)
			}
		}
	}
	if b.cookie.MaxAge >= 0 {
		t.Errorf("after the delete, the browser still has the cookie %v", b.cookie)
	}
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodGet, location, "")
}

func TestRememberSetsPersistentCookie(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{"remember":true,"absolute":"720h"}`)
	b := newBrowser(r, created)
	for _, step := range [][2]string{{"", ""}, {http.MethodPatch, `{"n":2}`},
		{http.MethodPost, `{"user":"ann"}`}} {
		switch step[0] {
		case http.MethodPatch:
			b.do(http.StatusOK, step[0], "/v1/session", step[1])
		case http.MethodPost:
			b.do(http.StatusOK, step[0], "/v1/session/rotate", step[1])
		}
		if month := 30 * 24 * 60 * 60; b.cookie.MaxAge > month || b.cookie.MaxAge < month-600 {
			t.Errorf("after %v: Max-Age %d, want a month", step, b.cookie.MaxAge)
		}
	}
	_, created = r.create(`{}`)
	if b = newBrowser(r, created); b.cookie.MaxAge != 0 {
		t.Errorf("default Max-Age = %d, want 0", b.cookie.MaxAge)
	}
	b.do(http.StatusOK, http.MethodPost, "/v1/session/rotate", `{"user":"ann","remember":true}`)
	if b.cookie.MaxAge == 0 {
		t.Error("Max-Age = 0 after a login with remember, want a persistent cookie")
	}
}

// A response to a request with the old cookie may arrive after the browser has received the new one, and must not
// overwrite it.
func TestWriteWithOldSecretSetsNoCookie(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	locked := r.expect(http.StatusOK, http.MethodPost, path+"/lock", `{}`)
	old, login := newBrowser(r, created), newBrowser(r, created)
	login.do(http.StatusOK, http.MethodPost, "/v1/session/rotate", "", locked.echo(lockHeader))
	got, set := old.do(http.StatusOK, http.MethodPatch, "/v1/session", `{"x":1}`,
		"Klatch-Lock: "+locked.body["token"].(string))
	if set {
		t.Errorf("PATCH with the old secret set a cookie: %v", got.header)
	}
	if _, set := old.do(http.StatusConflict, http.MethodPost, "/v1/session/rotate", ""); set {
		t.Error("rotate with the old secret set a cookie")
	}
	// A 404 would make the web server create a session, whose cookie would overwrite the login's.
	for _, method := range []string{http.MethodPatch, http.MethodPut} {
		r.expectProblem(http.StatusConflict, "session-replaced", method, "/v1/session", `{"x":2}`,
			"Klatch-Session: "+old.cookie.Value)
	}
}

func TestCookieSessionRequiresValidCookie(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{}`)
	id := created.body["id"].(string)
	r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodGet, "/v1/session", "")
	for _, cookie := range []string{"junk", id, id + "~1.n1"} {
		for _, path := range []string{"/v1/session", "/v1/session/rotate", "/v1/session/lock"} {
			method := http.MethodPost
			if path == "/v1/session" {
				method = http.MethodGet
			}
			r.expectProblem(http.StatusNotFound, "session-gone", method, path, "", "Klatch-Session: "+cookie)
		}
	}
	r.expectProblem(http.StatusNotFound, "not-found", http.MethodPost, "/v1/sessions/"+id+"/rotate", "")
}
