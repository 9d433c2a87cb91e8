package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"klatch/internal/server/api"
	"klatch/internal/session"
	"klatch/store"
)

// sessions lists the sessions of the user in the query.
func (r request) sessions() (any, error) {
	l, err := r.list("sessions", filter{Name: "user", Label: "User, cookie value or session ID", Hint: "ann"})
	if err != nil {
		return nil, err
	}
	l.PostTo = "/sessions/find"
	tenant, err := r.Tenants.ByName(r.tenant)
	if user := r.query.Get("user"); err == nil && user != "" {
		l.Rows, err = tenant.Sessions.Users().Devices(r.ctx, user)
	}
	return l, err
}

// findSessions redirects to the page of the matching user or session. The search text may be a secret, so it is sent by
// POST and echoed only if it turns out to be an ID or a user name.
func (r request) findSessions() {
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		r.fail(http.StatusBadRequest, err)
		return
	}
	switch query, err := r.match(tenant, strings.TrimSpace(r.PostFormValue("user"))); {
	case err != nil && !errors.Is(err, store.ErrInvalid): // an invalid key just matches no user
		// Do not show err, which may quote the secret.
		r.fail(http.StatusBadGateway, errors.New("the store cannot be read: try again"))
	case query == nil:
		r.fail(http.StatusOK, errors.New("no session matches"))
	case query.Has("id"):
		query.Set("tenant", tenant.Name)
		r.redirect("/sessions/detail?" + query.Encode())
	default:
		query.Set("tenant", tenant.Name)
		r.redirect("/sessions?" + query.Encode())
	}
}

// match returns the query for the session or user that text identifies, or nil.
func (r request) match(tenant *api.Tenant, text string) (url.Values, error) {
	var value string
	for cookie := range strings.SplitSeq(text, ";") { // the text may include the cookie name, or be a whole header
		value = cookie[strings.Index(cookie, "=")+1:]
		if token, ok := session.ParseToken(value); ok && strings.Contains(value, "~") {
			return url.Values{"id": {token.Secret.ID()}}, nil
		}
	}
	if session.ValidID(value) { // a bare secret has the same format as an ID
		for _, id := range []string{session.Secret(value).ID(), value} {
			found, err := r.readSession(tenant, id)
			if err != nil {
				return nil, err
			}
			if found.Session != nil || found.History != nil {
				return url.Values{"id": {id}}, nil
			}
		}
	}
	if devices, err := tenant.Sessions.Users().Devices(r.ctx, text); len(devices) == 0 {
		return nil, err
	}
	return url.Values{"user": {text}}, nil
}

// endSessions ends the session in the query, or else all sessions of the user in the query.
func (r request) endSessions() (plan, error) {
	user, id := r.query.Get("user"), r.query.Get("id")
	p := plan{Do: "End the session", run: func() (string, error) {
		tenant, err := r.Tenants.ByName(r.tenant)
		switch {
		case err != nil:
			return "", err
		case id != "":
			return r.receipt(tenant.Sessions.Delete(r.ctx, id))
		default:
			return r.receipt(tenant.Sessions.Users().RevokeAll(r.ctx, user))
		}
	}}
	switch {
	case user == "" && id == "":
		return p, errors.New("specify a user")
	case user == "":
		p.Title, p.Text = "End this session?", "It ends on all nodes, and its attributes are lost."
	case id == "":
		p.Title, p.Do = fmt.Sprintf("Log out %.64q everywhere?", user), "Log out everywhere"
		p.Text = "All sessions of this user end on all nodes. Changes that were not saved are lost."
	default:
		p.Title = fmt.Sprintf("End one session of %.64q?", user)
		p.Text = "The user is logged out on this device. Changes that were not saved are lost."
	}
	return p, nil
}

// receipt describes which nodes have acknowledged a change. It passes the change's error through.
func (c *Console) receipt(unconfirmed []string, err error) (string, error) {
	var confirmed []string
	for _, m := range c.Cluster.Members() {
		if m.Alive && !slices.Contains(unconfirmed, m.Name) {
			confirmed = append(confirmed, m.Name)
		}
	}
	text := "Confirmed by " + strings.Join(confirmed, ", ") + "."
	if len(unconfirmed) > 0 {
		text += " Not yet by " + strings.Join(unconfirmed, ", ") + ": it takes three seconds at most."
	}
	return text, err
}
