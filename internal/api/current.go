package api

import (
	"klatch/internal/http/problem"
	"klatch/internal/sessiondb"
)

const (
	// sessionHeader is the request header that carries the value of the browser's session cookie.
	sessionHeader = "Klatch-Session"
	// setCookieHeader is a response header whose value the caller must forward to the browser as Set-Cookie.
	setCookieHeader = "Klatch-Set-Cookie"
)

// readCookie identifies the session by the Klatch-Session header, and sets the path value "id" accordingly.
func (c *Call) readCookie() error {
	value := c.Header.Get(sessionHeader)
	if value == "" {
		return problem.BadRequest("Header %s is missing: send the value of the browser's session cookie.",
			sessionHeader)
	}
	var ok bool
	if c.cookie, ok = sessiondb.ParseToken(value); !ok {
		return sessiondb.ErrNotFound // not 400: a browser may send any cookie
	}
	c.SetPathValue("id", c.cookie.Secret.ID())
	return nil
}

// rotateSession gives a session a new secret and ID. The secret appears only in the new cookie, never in the response
// body.
func (c Call) rotateSession() error {
	var login struct {
		User     string `json:"user"`
		Label    string `json:"label"`
		Remember bool   `json:"remember"`
	}
	if err := c.readOptionalJSON(&login); err != nil {
		return err
	}
	c.Annotate(nameField("user", login.User))
	s, err := c.Sessions.Load(c.Context(), c.PathValue("id"), sessiondb.LoadOptions{After: c.cookie.Version})
	if err != nil {
		return err
	}
	s.Authenticate(c.cookie.Secret)
	s.Remember(c.cookie.Remember)
	unconfirmed, err := c.Sessions.Rotate(c.Context(), s,
		sessiondb.Login{User: login.User, Label: login.Label, Remember: login.Remember})
	if err != nil {
		return err
	}
	c.SetUnconfirmed(unconfirmed)
	c.SetHeader("Location", "/v1/sessions/"+s.ID())
	c.setCookie(s)
	return c.writeSession(s)
}

// renewCookie reissues the cookie if a write has made the browser's cookie stale. It is a no-op for requests without a
// Klatch-Session header.
func (c Call) renewCookie(s *sessiondb.Session) {
	s.Remember(c.cookie.Remember)
	if s.Authenticate(c.cookie.Secret) && !c.Sessions.Rotated(c.Context(), s) && s.Token() != c.cookie {
		c.setCookie(s)
	}
}

// setCookie sends the cookie for s, or a deletion cookie if s is nil.
func (c Call) setCookie(s *sessiondb.Session) {
	c.SetHeader(setCookieHeader, c.Policy.Cookie(c.Request, s).String())
}
