package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"klatch/internal/membership/inspect"
	"klatch/internal/server/api"
	"klatch/internal/session"
	"klatch/store"
)

// sessionsPage holds either a user's sessions or a single session.
type sessionsPage struct {
	Tenant, User string
	Devices      []session.Device
	One          *sessionDetails
	NoMatch      bool // the search found nothing
}

func (c *Console) sessions(r *http.Request) (any, error) {
	return c.loadSessions(r.Context(), r.URL.Query())
}

// loadSessions loads the session or user named in the query.
func (c *Console) loadSessions(ctx context.Context, query url.Values) (sessionsPage, error) {
	tenant, err := c.Tenants.ByName(query.Get("tenant"))
	if err != nil {
		return sessionsPage{}, err
	}
	data := sessionsPage{Tenant: tenant.Name}
	if id := query.Get("id"); session.ValidID(id) {
		if data.One, err = c.readSession(ctx, tenant, id); err == nil {
			subject := inspect.Subject{Tenant: tenant.Name, Session: id}
			data.One.Queues = surveyAll(ctx, c.Cluster, inspect.QueueMethod, subject)
		}
	} else if data.User = query.Get("user"); data.User != "" {
		data.Devices, err = tenant.Sessions.Users().Devices(ctx, data.User)
	}
	return data, err
}

// writeSessions renders the Sessions page in response to a form submission.
func (c *Console) writeSessions(w http.ResponseWriter, v visitor, data sessionsPage) {
	f := c.frame(v, "Sessions", data)
	f.Path = "/sessions"
	c.write(w, http.StatusOK, "sessions", f)
}

// findSessions redirects to the page of the matching user or session. The search text may be a secret, so it is sent by
// POST and echoed only if it turns out to be an ID or a user name.
func (c *Console) findSessions(w http.ResponseWriter, r *http.Request, v visitor) {
	tenant, err := c.Tenants.ByName(v.tenant)
	if err != nil {
		c.fail(w, v, http.StatusBadRequest, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	switch query, err := c.match(ctx, tenant, strings.TrimSpace(r.PostFormValue("text"))); {
	case err != nil && !errors.Is(err, store.ErrInvalid): // an invalid key just matches no user
		// Err may quote the secret.
		c.fail(w, v, http.StatusBadGateway, errors.New("the store cannot be read: try again"))
	case query == nil:
		c.writeSessions(w, v, sessionsPage{Tenant: tenant.Name, NoMatch: true})
	default:
		query.Set("tenant", tenant.Name)
		http.Redirect(w, r, "/sessions?"+query.Encode(), http.StatusSeeOther)
	}
}

// match returns the query for the session or user that text identifies, or nil.
func (c *Console) match(ctx context.Context, tenant *api.Tenant, text string) (url.Values, error) {
	var value string
	for cookie := range strings.SplitSeq(text, ";") { // the text may include the cookie name, or be a whole header
		value = cookie[strings.Index(cookie, "=")+1:]
		if token, ok := session.ParseToken(value); ok && strings.Contains(value, "~") {
			return url.Values{"id": {token.Secret.ID()}}, nil
		}
	}
	if session.ValidID(value) { // a bare secret has the same format as an ID
		for _, id := range []string{session.Secret(value).ID(), value} {
			found, err := c.readSession(ctx, tenant, id)
			if err != nil {
				return nil, err
			}
			if found.Session != nil || found.History != nil {
				return url.Values{"id": {id}}, nil
			}
		}
	}
	if devices, err := tenant.Sessions.Users().Devices(ctx, text); len(devices) == 0 {
		return nil, err
	}
	return url.Values{"user": {text}}, nil
}

func (c *Console) confirmEnd(query url.Values) (question, error) {
	if query.Get("user") == "" && query.Get("id") != "" {
		return question{
			Title: "End this session?",
			Text:  "It ends on all nodes, and its attributes are lost.",
			Do:    "End the session",
		}, nil
	}
	if query.Get("user") == "" {
		return question{}, errors.New("specify a user")
	}
	q := question{
		Title: fmt.Sprintf("Log out %.64q everywhere?", query.Get("user")),
		Text:  "All sessions of this user end on all nodes. Changes that were not saved are lost.",
		Do:    "Log out everywhere",
	}
	if query.Get("id") != "" {
		q.Title = fmt.Sprintf("End one session of %.64q?", query.Get("user"))
		q.Text, q.Do = "The user is logged out on this device. Changes that were not saved are lost.", "End the session"
	}
	return q, nil
}

func (c *Console) end(ctx context.Context, query url.Values) (string, error) {
	tenant, err := c.Tenants.ByName(query.Get("tenant"))
	if err != nil {
		return "", err
	}
	var unconfirmed []string
	if id := query.Get("id"); id != "" {
		unconfirmed, err = tenant.Sessions.Delete(ctx, id)
	} else {
		unconfirmed, err = tenant.Sessions.Users().RevokeAll(ctx, query.Get("user"))
	}
	return c.receipt(unconfirmed), err
}

// receipt describes which nodes have acknowledged a change.
func (c *Console) receipt(unconfirmed []string) string {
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
	return text
}
