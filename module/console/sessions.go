package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/node"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/monitor"
	"klatch/store"
)

// maxLookups limits the store reads for one pasted Cookie header.
const maxLookups = 32

// noMatch is the query parameter of a list that is the result of a futile search.
const noMatch = "no-match"

// errUnreadable replaces a store error that may quote a secret from the request.
var errUnreadable = errors.New("the store cannot be read: try again")

// sessionsPage is the data of the Sessions page.
type sessionsPage struct {
	pager.Page[admin.Session]
	Cursor  string // of this page; empty on the first
	User    string // the user filter
	NoMatch bool   // the search text is neither a session nor a user, and must not be shown

	Application string // the application filter
}

// sessionsOf returns the selected tenant's sessions, or only those of the application in the query.
func sessionsOf(r page.Request) (*sessiondb.Manager, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	name := r.Query.Get("application")
	if name == "" {
		return &tenant.Sessions, nil
	}
	application, err := rules.NewApplication(name)
	if err != nil {
		return nil, page.BadInput(err)
	}
	return tenant.Sessions.For(application), nil
}

func listSessions(r page.Request) (any, error) {
	sessions, err := sessionsOf(r)
	if err != nil {
		return nil, err
	}
	if r.Query.Has(noMatch) {
		return sessionsPage{NoMatch: true}, nil
	}
	shown := sessionsPage{Cursor: r.Query.Get("cursor"), User: r.Query.Get("user")}
	shown.Application = sessions.Application.Name()
	paging := pager.Paging{Cursor: shown.Cursor}
	shown.Page, err = admin.ListSessions(r.Context(), sessions, browse.Filter{User: shown.User}, paging)
	return shown, err
}

// findSessions returns the page for the filter form's input. The search text may be a secret, so it is sent by
// POST and echoed only if it turns out to be an ID or the start of a user name.
func findSessions(r page.Request) (string, error) { return find(r, "/sessions", "user", match) }

// find returns the URL that match finds for a field of the form, or else that of the list at path with a note.
func find(
	r page.Request, path, field string, match func(page.Request, *node.Tenant, string) (string, error),
) (string, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return "", err
	}
	to, err := match(r, tenant, strings.TrimSpace(r.PostFormValue(field)))
	if err != nil && !errors.Is(err, store.ErrInvalid) { // an invalid key just matches no user
		return "", errUnreadable
	}
	return cmp.Or(to, path+"?"+url.Values{noMatch: {"1"}, "tenant": {tenant.Name}}.Encode()), nil
}

// match returns the URL of the page for a search text, or "" if nothing matches.
func match(r page.Request, tenant *node.Tenant, text string) (string, error) {
	filters := url.Values{"tenant": {tenant.Name}}
	if text == "" {
		return "/sessions?" + filters.Encode(), nil
	}
	switch id, err := sessionIn(r, tenant, text); {
	case err != nil:
		return "", err
	case id != "":
		return "/sessions/detail?" + url.Values{"id": {id}, "tenant": {tenant.Name}}.Encode(), nil
	}
	switch devices, err := users.Of(tenant.Sessions.Scope).Devices(r.Context(), text); {
	case len(devices) > 0:
		filters.Set("user", text)
		return "/sessions?" + filters.Encode(), nil
	case err != nil:
		return "", err
	}
	to, err := matchUsers(r, tenant, text)
	if errors.Is(err, errors.ErrUnsupported) { // this store finds only whole names
		return "", nil
	}
	return to, err
}

// sessionIn returns the ID of the session whose cookie, secret or ID is in text, or "" if there is none. The ID may
// be shortened, as in a list.
func sessionIn(r page.Request, tenant *node.Tenant, text string) (string, error) {
	var value string
	var ids []string
	for cookie := range strings.SplitSeq(text, ";") { // the text may include the cookie name, or be a whole header
		value = sessiondb.PastedValue(cookie)
		token, ok := sessiondb.ParseToken(value)
		if ok && strings.Contains(value, "~") {
			return token.Secret.ID(), nil
		}
		if ok && len(ids) < maxLookups { // a bare secret can look like an ID, or like a CSRF token
			ids = append(ids, token.Secret.ID(), string(token.Secret))
		}
	}
	for _, id := range ids {
		found, err := readSession(r, tenant, id)
		if err != nil {
			return "", err
		}
		if found != nil {
			return id, nil
		}
	}
	if short, ok := rules.ParseShortID(value); ok {
		found, err := browse.Of(tenant.Sessions.Scope).Page(r.Context(), browse.Filter{IDPrefix: short},
			pager.Paging{Limit: 1})
		if err != nil || len(found.Items) == 0 {
			return "", err
		}
		return found.Items[0].ID, nil
	}
	return "", nil
}

// endSessions ends the session in the query, or else all sessions of the user in the query.
func endSessions(r page.Request) (page.Plan, error) {
	tenant, err := r.Tenant()
	user := r.Query.Get("user")
	switch {
	case err != nil:
		return page.Plan{}, err
	case r.Query.Has("id"):
		return endSession(r, tenant, r.Query.Get("id"))
	case user == "":
		return page.Plan{}, errors.New("specify a user")
	}
	sessions, err := sessionsOf(r)
	if err != nil {
		return page.Plan{}, err
	}
	p := page.Plan{
		Title: fmt.Sprintf("Log out %.64q everywhere?", user),
		Text: "All sessions of this user end, in all applications and on all nodes. " +
			"Changes that were not saved are lost.",
		Do:      "Log out everywhere",
		Done:    fmt.Sprintf("The sessions of %.64q in the tenant %q have ended.", user, tenant.Name),
		Subject: fmt.Sprintf("all sessions of %.256q", user),
		Run:     func() (string, error) { return r.Receipt(users.Of(sessions.Scope).LogoutUser(r.Context(), user)) },
	}
	if name := sessions.Application.Name(); name != "" {
		p.Title = fmt.Sprintf("Log out %.64q everywhere in %.64q?", user, name)
		p.Text = "This user's sessions in this application end on all nodes, and so do those without an application. " +
			"Changes that were not saved are lost."
		p.Done = fmt.Sprintf("The sessions of %.64q in %.64q, in the tenant %q, have ended.", user, name, tenant.Name)
		p.Subject += fmt.Sprintf(" in %.256q", name)
	}
	return p, nil
}

// logoutAll ends all sessions of the selected tenant.
func logoutAll(r page.Request) (page.Plan, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return page.Plan{}, err
	}
	return page.Plan{
		Title: fmt.Sprintf("Log out everyone in the tenant %q?", tenant.Name),
		Text: "All sessions end on all nodes, including those of anonymous visitors, and their attributes are lost. " +
			"Sessions in Redis keys remain.",
		Do:      "Log out everyone",
		Done:    fmt.Sprintf("All sessions of the tenant %q have ended.", tenant.Name),
		Subject: "all sessions",
		Run: func() (string, error) {
			receipt, err := r.Receipt(logoutall.Of(tenant.Sessions.Scope).LogoutAll(r.Context()))
			return receipt + " " + admin.RedisSessionsRemain, err
		},
	}, nil
}

// endSession ends a stored session. An unknown ID is neither logged nor shown, because it may be a secret.
func endSession(r page.Request, tenant *node.Tenant, id string) (page.Plan, error) {
	p := page.Plan{
		Title: "End this session?", Text: "It ends on all nodes, and its attributes are lost.", Do: "End the session",
		Done:    "The session has ended.",
		Subject: "session " + id,
		Run:     func() (string, error) { return r.Receipt(tenant.Sessions.Delete(r.Context(), id)) },
	}
	ctx := monitor.ForLogout(r.Context())
	s, err := tenant.Sessions.Load(ctx, id, sessiondb.LoadOptions{Level: sessiondb.Latest, Passive: true})
	switch {
	case errors.Is(err, rules.ErrCorrupt):
	case errors.Is(err, rules.ErrNotFound):
		return page.Plan{}, errors.New("this tenant has no session with this ID: it may have ended, or have a new ID")
	case err != nil:
		return page.Plan{}, errUnreadable
	case s.User() != "":
		p.Title = fmt.Sprintf("End one session of %.64q?", s.User())
		p.Text = "The user is logged out on this device. Changes that were not saved are lost."
		p.Done = fmt.Sprintf("One session of %.64q has ended.", s.User())
		p.Subject += fmt.Sprintf(" of %.256q", s.User())
		p.Back = "/sessions?" + url.Values{"user": {s.User()}, "tenant": {r.TenantName()}}.Encode()
	}
	return p, nil
}
