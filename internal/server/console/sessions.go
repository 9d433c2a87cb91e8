package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/api"
	"klatch/internal/record/pager"
	"klatch/internal/session"
	"klatch/store"
)

// shortIDChars is the length of a session ID in pages/sessions.html. That is 72 random bits, so it is unique too.
const shortIDChars = 12

// errUnreadable replaces a store error that may quote a secret from the request.
var errUnreadable = errors.New("the store cannot be read: try again")

// sessionsPage is the data of the Sessions page.
type sessionsPage struct {
	List    *listing
	User    string // the user filter
	NoMatch bool   // the search text is neither a session nor a user, and must not be shown
}

// sessionList returns the Sessions page's listing, without rows.
func (r request) sessionList() (*listing, error) {
	l, err := r.list("sessions",
		filter{Name: "user", Label: "User, cookie value or session ID", Hint: "ann"},
		filter{Name: "age", Label: "Age", Choices: []choice{ // a negative age is an upper bound
			{"-5m", "under 5 minutes"}, {"-1h", "under 1 hour"}, {"-24h", "under 1 day"},
			{"1h", "over 1 hour"}, {"24h", "over 1 day"}, {"168h", "over 7 days"}, {"720h", "over 30 days"},
		}},
		filter{Name: "size", Label: "Size", Choices: []choice{
			{"1000", "over 1 kB"}, {"10000", "over 10 kB"}, {"100000", "over 100 kB"},
		}})
	if err == nil {
		l.PostTo = "/sessions/find"
	}
	return l, err
}

func (r request) sessions() (any, error) {
	l, err := r.sessionList()
	if err != nil {
		return nil, err
	}
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	age, _ := time.ParseDuration(r.query.Get("age")) // both are empty or one of the choices
	bytes, _ := strconv.Atoi(r.query.Get("size"))
	selected := session.Filter{User: r.query.Get("user"), MinAge: max(age, 0), MaxAge: max(-age, 0), MinBytes: bytes}
	page, err := tenant.Sessions.Browse(r.ctx, selected, l.Paging)
	return sessionsPage{List: fill(l, page), User: selected.User}, err
}

// findSessions redirects to the page for the filter form's input. The search text may be a secret, so it is sent by
// POST and echoed only if it turns out to be an ID or the beginning of a user name.
func (r request) findSessions() {
	for _, name := range []string{"age", "size"} {
		r.query.Set(name, r.PostFormValue(name))
	}
	l, errList := r.sessionList()
	tenant, err := r.Tenants.ByName(r.tenant)
	if err = cmp.Or(errList, err); err != nil {
		r.fail(http.StatusBadRequest, err)
		return
	}
	switch to, err := r.match(tenant, strings.TrimSpace(r.PostFormValue("user")), l.query); {
	case err != nil && !errors.Is(err, store.ErrInvalid): // an invalid key just matches no user
		r.fail(http.StatusBadGateway, errUnreadable)
	case to == "":
		r.write(http.StatusOK, "sessions",
			frame{Title: "Sessions", Path: "/sessions", Data: sessionsPage{List: l, NoMatch: true}})
	default:
		r.redirect(to)
	}
}

// match returns the URL of the page for a search text, or "" if nothing matches. It adds the user to filters, which are
// the other parameters of the session list.
func (r request) match(tenant *api.Tenant, text string, filters url.Values) (string, error) {
	if text == "" {
		return "/sessions?" + filters.Encode(), nil
	}
	switch id, err := r.sessionIn(tenant, text); {
	case err != nil:
		return "", err
	case id != "":
		return "/sessions/detail?" + url.Values{"id": {id}, "tenant": {tenant.Name}}.Encode(), nil
	}
	switch devices, err := tenant.Sessions.Users().Devices(r.ctx, text); {
	case len(devices) > 0:
		filters.Set("user", text)
		return "/sessions?" + filters.Encode(), nil
	case err != nil:
		return "", err
	}
	if users, err := tenant.Sessions.Users().Browse(r.ctx, text, pager.Paging{Limit: 1}); len(users.Items) == 0 {
		return "", err
	}
	return "/users?" + url.Values{"prefix": {text}, "tenant": {tenant.Name}}.Encode(), nil
}

// sessionIn returns the ID of the session whose cookie, secret or ID is in text, or "" if there is none. The ID may
// be shortened, as in a list.
func (r request) sessionIn(tenant *api.Tenant, text string) (string, error) {
	var value string
	for cookie := range strings.SplitSeq(text, ";") { // the text may include the cookie name, or be a whole header
		value = cookie[strings.Index(cookie, "=")+1:]
		if token, ok := session.ParseToken(value); ok && strings.Contains(value, "~") {
			return token.Secret.ID(), nil
		}
	}
	if session.ValidID(value) { // a bare secret has the same format as an ID
		for _, id := range []string{session.Secret(value).ID(), value} {
			found, err := r.readSession(tenant, id)
			if err != nil {
				return "", err
			}
			if found.Session != nil || found.History != nil {
				return id, nil
			}
		}
	}
	if short := strings.TrimRight(value, ".…"); len(short) == shortIDChars {
		page, err := tenant.Sessions.Browse(r.ctx, session.Filter{IDPrefix: short}, pager.Paging{Limit: 1})
		if err != nil || len(page.Items) == 0 {
			return "", err
		}
		return page.Items[0].ID, nil
	}
	return "", nil
}

// endSessions ends the session in the query, or else all sessions of the user in the query.
func (r request) endSessions() (plan, error) {
	tenant, err := r.Tenants.ByName(r.tenant)
	user := r.query.Get("user")
	switch {
	case err != nil:
		return plan{}, err
	case r.query.Has("id"):
		return r.endSession(tenant, r.query.Get("id"))
	case user == "":
		return plan{}, errors.New("specify a user")
	}
	return plan{
		Title:   fmt.Sprintf("Log out %.64q everywhere?", user),
		Text:    "All sessions of this user end on all nodes. Changes that were not saved are lost.",
		Do:      "Log out everywhere",
		subject: fmt.Sprintf("all sessions of %.256q", user),
		run:     func() (string, error) { return r.receipt(tenant.Sessions.Users().RevokeAll(r.ctx, user)) },
	}, nil
}

// endSession ends a stored session. An unknown ID is neither logged nor shown, because it may be a secret.
func (r request) endSession(tenant *api.Tenant, id string) (plan, error) {
	p := plan{
		Title: "End this session?", Text: "It ends on all nodes, and its attributes are lost.", Do: "End the session",
		subject: "session " + id,
		run:     func() (string, error) { return r.receipt(tenant.Sessions.Delete(r.ctx, id)) },
	}
	switch s, err := tenant.Sessions.Load(r.ctx, id, session.LoadOptions{Level: session.Latest, Passive: true}); {
	case errors.Is(err, session.ErrCorrupt):
	case errors.Is(err, session.ErrNotFound):
		return plan{}, errors.New("this tenant has no session with this ID: it may have ended, or have a new ID")
	case err != nil:
		return plan{}, errUnreadable
	case s.User() != "":
		p.Title = fmt.Sprintf("End one session of %.64q?", s.User())
		p.Text = "The user is logged out on this device. Changes that were not saved are lost."
		p.subject += fmt.Sprintf(" of %.256q", s.User())
		p.back = "/sessions?" + url.Values{"user": {s.User()}, "tenant": {r.Tenant()}}.Encode()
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
