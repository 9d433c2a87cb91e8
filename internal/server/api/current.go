package api

import (
	"net/http"

	"klatch/internal/session"
	"klatch/internal/web/problem"
)

const (
	// sessionHeader is the request header that carries the value of the browser's session cookie.
	sessionHeader = "Klatch-Session"
	// setCookieHeader is a response header whose value the caller must forward to the browser as Set-Cookie.
	setCookieHeader = "Klatch-Set-Cookie"
)

// byCookie adapts a /v1/sessions/{id} handler to /v1/session, where the Klatch-Session header identifies the session.
func byCookie(handle ofTenant) ofTenant {
	return func(a tenantAPI, w http.ResponseWriter, r *http.Request) {
		value := r.Header.Get(sessionHeader)
		if value == "" {
			problem.BadRequest("Header %s is missing: send the value of the browser's session cookie.",
				sessionHeader).Write(w)
			return
		}
		var ok bool
		if a.shown, ok = session.ParseToken(value); !ok {
			problem.Of(session.ErrNotFound).Write(w) // not 400: a browser may send any cookie
			return
		}
		r.SetPathValue("id", a.shown.Secret.ID())
		handle(a, w, r)
	}
}

// rotateSession gives a session a new secret and ID. The secret appears only in the new cookie, never in the response
// body.
func (a tenantAPI) rotateSession(w http.ResponseWriter, r *http.Request) {
	var login struct {
		User     string `json:"principal"`
		Label    string `json:"label"`
		Remember bool   `json:"remember"`
	}
	if !knownParameters(w, r) || r.ContentLength != 0 && !a.readJSON(w, r, &login) {
		return
	}
	s, err := a.Sessions.Load(r.Context(), r.PathValue("id"), session.LoadOptions{After: a.shown.Version})
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	s.Authenticate(a.shown.Secret)
	s.Remember(login.Remember || a.shown.Remember)
	unconfirmed, err := a.Sessions.Rotate(r.Context(), s, session.Login{User: login.User, Label: login.Label})
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	setUnconfirmed(w, unconfirmed)
	w.Header().Set("Location", "/v1/sessions/"+s.ID())
	a.setCookie(w, r, s)
	writeSession(w, s)
}

// renewCookie reissues the cookie if a write has made the browser's cookie stale. It is a no-op for requests without a
// Klatch-Session header.
func (a tenantAPI) renewCookie(w http.ResponseWriter, r *http.Request, s *session.Session) {
	s.Remember(a.shown.Remember)
	if s.Authenticate(a.shown.Secret) && !a.Sessions.Rotated(r.Context(), s) && s.Token() != a.shown {
		a.setCookie(w, r, s)
	}
}

// setCookie sends the cookie for s, or a deletion cookie if s is nil.
func (a tenantAPI) setCookie(w http.ResponseWriter, r *http.Request, s *session.Session) {
	w.Header().Set(setCookieHeader, a.Middleware.Cookie(r, s).String())
}
