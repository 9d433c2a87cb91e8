package console

import (
	"net/url"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/node"
	"klatch/internal/record/pager"
	"klatch/proto"
)

// usersPage is the data of the Users page.
type usersPage struct {
	pager.Page[admin.User]
	Cursor  string // of this page; empty on the first
	Prefix  string
	NoMatch bool // no name starts with the search text, which must not be shown
}

func listUsers(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	if r.Query.Has(noMatch) {
		return usersPage{NoMatch: true}, nil
	}
	shown := usersPage{Cursor: r.Query.Get("cursor"), Prefix: r.Query.Get("prefix")}
	shown.Page, err = admin.ListUsers(r.Context(), &tenant.Sessions, shown.Prefix, pager.Paging{Cursor: shown.Cursor})
	return shown, err
}

// findUsers is like findSessions. An operator may paste a cookie into this form too.
func findUsers(r page.Request) (string, error) { return find(r, "/users", "prefix", matchUsers) }

// matchUsers returns the URL of the list of the users whose names start with text, or "" if there are none.
func matchUsers(r page.Request, tenant *node.Tenant, text string) (string, error) {
	found, err := admin.ListUsers(r.Context(), &tenant.Sessions, text, pager.Paging{Limit: 1})
	// Further pages also prove that text is the start of a name, unless they hold hashed names.
	more := found.Next != "" && proto.NewKey(tenant.Space, proto.KindUser, text).ID == text
	if text != "" && len(found.Items) == 0 && !more {
		return "", err
	}
	return "/users?" + url.Values{"prefix": {text}, "tenant": {tenant.Name}}.Encode(), nil
}
