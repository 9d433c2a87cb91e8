package console

import (
	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// listUsers lists users. A user's detail page is the list of that user's sessions.
func listUsers(r page.Request) (any, error) {
	l, err := r.List("users", page.Filter{Name: "prefix", Label: "Name or prefix", Hint: "ann"})
	if err != nil {
		return nil, err
	}
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	found, err := admin.ListUsers(r.Context(), tenant, r.Query.Get("prefix"), l.Paging)
	return page.Fill(l, found), err
}
