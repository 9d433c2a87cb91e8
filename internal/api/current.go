package api

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"klatch/internal/http/problem"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
)

const (
	// sessionHeader is the request header that carries the value of the browser's session cookie.
	sessionHeader = "Klatch-Session"
	// weakSessionHeader takes its place for a session that was created with "weakSecret".
	weakSessionHeader = "Klatch-Weak-Session"
	// setCookieHeader is a response header whose value the caller must forward to the browser as Set-Cookie.
	setCookieHeader = "Klatch-Set-Cookie"
	// proofHeader goes from a response with a session to the later calls of the same web request. It shows that the
	// request began before a concurrent login or logout.
	proofHeader = "Klatch-Proof"
)

const (
	rotatePath = "/v1/session/rotate"
	savePath   = "/v1/session/save"
)

// parseCookie returns the cookie in the request's headers, or false if there is no well-formed one.
func (c Call) parseCookie() (sessiondb.Token, bool) {
	if weak := c.Request.Header.Get(weakSessionHeader); weak != "" {
		return sessiondb.Token{Secret: sessiondb.Secret(weak).Weak()}, true
	}
	return sessiondb.ParseToken(c.Request.Header.Get(sessionHeader))
}

// readCookie identifies the session by the Klatch-Session header, and sets c.id accordingly.
func (c *Call) readCookie() error {
	var ok bool
	c.cookie, ok = c.parseCookie()
	if !ok {
		value := c.Request.Header.Get(sessionHeader)
		if value == "" {
			return problem.BadRequest("Header %s is missing: send the value of the browser's session cookie.",
				sessionHeader)
		}
		if c.Request.Pattern != rotatePath {
			return rules.ErrNotFound // not 400: a browser may send any cookie
		}
		c.cookie.Secret = sessiondb.Secret(value) // names no session, but must not prevent a login
	}
	c.id = c.cookie.Secret.ID()
	return nil
}

// rotateSession gives a session a new secret and ID. The secret appears only in the new cookie, never in the response
// body.
func (c Call) rotateSession() error {
	ch, err := c.readChange()
	if err != nil {
		return err
	}
	if err := c.checkRepeatable(ch); err != nil {
		return err
	}
	if ch.LogoutOthers && ch.unbinds() {
		return problem.BadRequest(`Field "logoutOthers" keeps this session logged in, so "user" must not be empty.`)
	}
	return c.login(ch, c.sessions.Rotate)
}

// loginFunc saves a session with a new secret or user, and returns the nodes that did not confirm it.
type loginFunc func(context.Context, *sessiondb.Session, sessiondb.Login) ([]string, error)

// login applies a change that replaces the session's secret or user.
func (c Call) login(ch *change, save loginFunc) error {
	if c.cookie.Secret == "" {
		return problem.BadRequest(`Field "user" needs the session's cookie: use POST /v1/session/save.`)
	}
	c.annotate(nameField("user", ch.user()))
	load, req, err := c.writeOptions(ch)
	if err != nil {
		return err
	}
	defer c.allowWait(req.Wait)()
	if ch.logsOut() {
		c.Request = c.Request.WithContext(monitor.ForLogout(c.Context()))
	}
	s, err := c.sessions.Open(c.Context(), c.cookie, load)
	if err != nil {
		return err
	}
	req.Change = sessiondb.Change(func(next *sessiondb.Session) error {
		if !ch.logsOut() {
			if err := c.reserveChange(ch, next); err != nil {
				return err
			}
		}
		return c.apply(ch, next)
	})
	login := sessiondb.Login{
		Request: req, User: ch.user(), Label: ch.Label, Secret: ch.Secret,
		Unbind: ch.unbinds(), LogoutOthers: ch.LogoutOthers,
		Unnamed: ch.Login, KeepSecret: ch.KeepSecret && !ch.unbinds(),
		Automatic: ch.Automatic, CSRF: ch.CSRF,
	}
	unconfirmed, err := save(c.Context(), s, login)
	if rules.ResponseStands(err) { // a logout has ended the session
		c.finishLogout(unconfirmed)
	}
	if err != nil {
		return err
	}
	c.endTurn(ch.response.Path)
	body := sessionBody{Session: s, seen: ch.Seen, result: ch.result(s.LastSave())}
	if ch.logsOut() {
		body.minimal = c.reserveSession(s) != nil // nothing may keep a logout out
	} else if s.LastSave().IsRepeated() {
		if err := c.reserveReplay(s); err != nil {
			return err
		}
	}
	if ch.Remember != nil {
		s.Remember(*ch.Remember)
	}
	c.settle(s)
	c.setUnconfirmed(unconfirmed)
	c.SetHeader("Location", "/v1/sessions/"+s.ID())
	c.setETag(s.Version())
	c.setCookie(s)
	if ch.Seen != nil {
		// The session may have been cleared, or have started over.
		names := s.Keys()
		maps.DeleteFunc(ch.Seen, func(name, _ string) bool {
			_, exists := slices.BinarySearch(names, name)
			return !exists
		})
		ch.Seen.update(s, ch.names())
	}
	return c.writeSession(http.StatusOK, body)
}

// writeSaved responds to a write, and reissues the request's cookie if the write has made it stale.
func (c Call) writeSaved(body sessionBody) error {
	c.settle(body.Session) // first, because a login may replace the cookie meanwhile
	if s := body.Session; s.Authenticate(c.cookie.Secret) {
		s.Remember(c.cookie.Remember)
		body.replaced = c.sessions.Rotated(c.Context(), s)
		if !body.replaced && s.Token() != c.cookie {
			c.setCookie(s)
		}
	}
	return c.writeSession(http.StatusOK, body)
}

// setProof sends the proof for the later calls of the web request.
func (c Call) setProof(s *sessiondb.Session) { c.SetHeader(proofHeader, s.Proof()) }

// setCookie sends the cookie for s, or a deletion cookie if s is nil. A weak secret has no cookie.
func (c Call) setCookie(s *sessiondb.Session) {
	if s != nil && s.Token().Secret.IsWeak() {
		return
	}
	c.SetHeader(setCookieHeader, c.tenant.Policy.Cookie(c.Request, s).String())
}
