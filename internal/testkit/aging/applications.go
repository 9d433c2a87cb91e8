package aging

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"klatch/session"
)

const sessionLifetime = 14 * 24 * time.Hour

// browser is a visitor's cookie, and what its session must contain.
type browser struct {
	cookie  string // empty without a session
	version string // the API's clients keep it in a second cookie
	user    string
	token   string // of the last form
}

// expect returns an error unless the visitor's session is as the visitor has left it.
func (b *browser) expect(user, token string) error {
	if user != b.user || token != b.token {
		return fmt.Errorf("the session has user %q and token %.8q, want %q and %.8q", user, token, b.user, b.token)
	}
	return nil
}

// page is what a request does after it has read its session. The zero value changes nothing.
type page struct {
	token  string // stores a form's token, in a new session if necessary
	login  string
	logout bool
}

// application serves pages with the help of a node.
type application interface {
	serve(m *member, b *browser, p page) error
}

// goApplication uses the middleware.
type goApplication struct{}

func (goApplication) serve(m *member, b *browser, p page) (err error) {
	handle := func(ctx context.Context, s *session.Current) error {
		if err := cmp.Or(s.Load(ctx), b.expect(s.User(), s.String("token"))); err != nil {
			return err
		}
		switch {
		case p.token != "":
			return s.Set("token", p.token)
		case p.login != "":
			return s.Login(ctx, p.login)
		case p.logout:
			return s.Logout(ctx)
		}
		return nil
	}
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		err = handle(r.Context(), session.From(r))
	})
	header := http.Header{"Cookie": {"klatch=" + b.cookie}}
	method := http.MethodPost
	if p == (page{}) {
		method = http.MethodGet // a POST would ask another node for its turn
	}
	response, refusal := send(m.Middleware(handler), method, "/", header, nil)
	if set, err := http.ParseSetCookie(response.Header().Get("Set-Cookie")); err == nil {
		b.cookie = set.Value
	}
	return cmp.Or(err, refusal)
}

// apiApplication makes the calls of docs/contributing/clients.md.
type apiApplication struct {
	readQuery string // Django's reads are passive
	listener  string // Tomcat receives the sessions that have ended
}

type object = map[string]any

func (a apiApplication) serve(m *member, b *browser, p page) error {
	r := apiRequest{member: m, browser: b}
	if b.cookie != "" {
		if err := r.call(http.MethodGet, "/v1/session"+a.readQuery, nil); err != nil {
			return err
		}
	}
	if err := b.expect(r.session.User, r.session.Attributes.Token); err != nil {
		return err
	}
	attributes := object{"token": p.token}
	snapshot := object{"version": b.version}
	switch {
	case b.cookie == "":
		return r.issue("/v1/sessions",
			object{"attributes": attributes, "idle": sessionLifetime.String(), "listener": a.listener})
	case p.token != "":
		return r.call(http.MethodPost, "/v1/session/save", object{"attributes": attributes, "snapshot": snapshot})
	case p.login != "":
		return r.issue("/v1/session/rotate", object{"user": p.login, "snapshot": snapshot})
	case p.logout:
		return r.call(http.MethodDelete, "/v1/session", nil)
	}
	return nil
}

// poll claims and acknowledges all sessions that have ended, and returns their number.
func (a apiApplication) poll(m *member) (ended int, err error) {
	path := "/v1/listeners/" + a.listener + "/claims"
	for more := true; more; {
		var result struct {
			Claims []struct{ Receipt string }
			More   bool
		}
		response, err := send(m.api, http.MethodPost, path, http.Header{}, nil)
		if err := cmp.Or(err, json.Unmarshal(response.Body.Bytes(), &result)); err != nil {
			return ended, err
		}
		for _, claim := range result.Claims {
			if _, err := send(m.api, http.MethodDelete, path+"/"+claim.Receipt, http.Header{}, nil); err != nil {
				return ended, err
			}
		}
		ended += len(result.Claims)
		more = result.More
	}
	return ended, nil
}

// apiRequest is what a client knows during one web request.
type apiRequest struct {
	member  *member
	browser *browser
	proof   string
	session struct {
		Version, User string
		Attributes    struct{ Token string }
	}
}

// issue makes a call that gives the browser a new cookie.
func (r *apiRequest) issue(path string, change object) error {
	secret := rand.Text() + rand.Text()
	change["secret"] = secret
	err := r.call(http.MethodPost, path, change)
	r.browser.cookie = secret
	return err
}

func (r *apiRequest) call(method, path string, change object) error {
	header := http.Header{}
	if r.browser.cookie != "" {
		header.Set("Klatch-Session", r.browser.cookie)
		header.Set("Klatch-After", r.browser.version)
		header.Set("Klatch-Proof", r.proof)
	}
	if change != nil {
		header.Set("Content-Type", "application/json")
		header.Set("Idempotency-Key", rand.Text())
		header.Set("Prefer", "return=minimal")
	}
	if r.browser.cookie == "" {
		header.Set("Prefer", "return=minimal, first-visit")
	}
	response, err := send(r.member.api, method, path, header, change)
	if err != nil || response.Code == http.StatusNoContent {
		return err
	}
	err = json.Unmarshal(response.Body.Bytes(), &r.session)
	r.browser.version = r.session.Version
	r.proof = response.Header().Get("Klatch-Proof")
	return err
}

// send passes a request to a handler, and returns an error unless that succeeds. The response is never nil.
func send(to http.Handler, method, path string, header http.Header, body object) (*httptest.ResponseRecorder, error) {
	response := httptest.NewRecorder()
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return response, err
		}
	}
	r, err := http.NewRequest(method, "http://localhost"+path, &encoded)
	if err != nil {
		return response, err
	}
	r.Header = header
	r.RequestURI = path
	r.RemoteAddr = "127.0.0.1:1"
	to.ServeHTTP(response, r)
	if response.Code >= http.StatusBadRequest {
		return response, fmt.Errorf("%s %s = %d %s", method, path, response.Code, response.Body)
	}
	return response, nil
}
