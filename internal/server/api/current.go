package api

import (
	"net/http"

	"klatch/internal/session"
	"klatch/internal/web/problem"
)

const (
	// sessionHeader is the header with the value of the browser's session cookie.
	sessionHeader = "Klatch-Session"
	// setCookieHeader is a header of the answer. The caller must send its value to the browser as Set-Cookie.
	setCookieHeader = "Klatch-Set-Cookie"
)

// byCookie wraps a handler of /v1/sessions/{id} for the path /v1/session. This path has no id. The header Klatch-Session names
// the session instead.
func byCookie(handle ofTenant) ofTenant {
	return func(a tenantAPI, w http.ResponseWriter, r *http.Request) {
		value := r.Header.Get(sessionHeader)
		if value == "" {
			problem.BadRequest("Header %s is missing: send the value of the browser's session cookie.", sessionHeader).Write(w)
			return
		}
		var ok bool
		if a.shown, ok = session.ParseToken(value); !ok {
			problem.Of(session.ErrNotFound).Write(w) // not 400, because a browser may send any cookie
			return
		}
		r.SetPathValue("id", a.shown.Secret.ID())
		handle(a, w, r)
	}
}

// rotateSession gives a session a new secret and a new id. Only the new cookie contains the secret, not the body of the answer.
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
	nameUnconfirmed(w, unconfirmed)
	w.Header().Set("Location", "/v1/sessions/"+s.ID())
	a.setCookie(w, r, s)
	writeSession(w, s)
}

// renewCookie sends a new cookie if a change has made the browser's cookie out of date. It does nothing if the request had no
// session cookie in the header Klatch-Session.
func (a tenantAPI) renewCookie(w http.ResponseWriter, r *http.Request, s *session.Session) {
	s.Remember(a.shown.Remember)
	if s.Authenticate(a.shown.Secret) && !a.Sessions.Rotated(r.Context(), s) && s.Token() != a.shown {
		a.setCookie(w, r, s)
	}
}

// setCookie sends the cookie of s. If s is nil, it sends a cookie that deletes the old one.
func (a tenantAPI) setCookie(w http.ResponseWriter, r *http.Request, s *session.Session) {
	w.Header().Set(setCookieHeader, a.Middleware.Cookie(r, s).String())
}
