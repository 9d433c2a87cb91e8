package console

// users lists users. A user's detail page is the list of that user's sessions.
func (r request) users() (any, error) {
	l, err := r.list("users", filter{Name: "prefix", Label: "Name or prefix", Hint: "ann"})
	if err != nil {
		return nil, err
	}
	tenant, err := r.Tenants.ByName(r.tenant)
	if err != nil {
		return nil, err
	}
	page, err := tenant.Sessions.Users().Browse(r.ctx, r.query.Get("prefix"), l.Paging)
	return fill(l, page), err
}
