package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// authorize calls serve if the visitor has the permission.
func (r request) authorize(need admin.Permission, serve func(request)) {
	ctx, cancel := context.WithTimeout(r.http.Context(), requestTimeout)
	defer cancel()
	r.ctx, r.query = ctx, r.http.URL.Query()
	r.http.Body = http.MaxBytesReader(r.w, r.http.Body, maxForm)
	if err := r.http.ParseForm(); err != nil && r.http.Method == http.MethodPost { // or its fields would count as empty
		r.fail(http.StatusBadRequest, fmt.Errorf("the form is malformed or exceeds %d bytes; "+
			"the klatch command accepts longer input", maxForm))
		return
	}
	r.chooseTenant(need)
	switch {
	case r.http.URL.Path == "/" && !r.visitor.token.Allows(access.Read, "") &&
		r.visitor.token.FirstTenant(access.Read) != "":
		r.redirect("/tenants") // the landing page for a single-tenant token
	case r.console.host.Admin.Allows(r.http, r.visitor.token, need.Scope, r.visitor.tenant):
		serve(r)
	default:
		whose := "all tenants"
		if r.visitor.tenant != "" {
			whose = "this tenant"
		}
		text := fmt.Sprintf("Your token %s lacks the scope %s for %s. Log in with another one.",
			r.visitor.token.Name, need.Scope, whose)
		r.tell(message{Status: http.StatusForbidden, Title: "Not allowed", Text: text, Back: "/"})
	}
}

// chooseTenant sets the visitor's tenant, and puts it into the query so that a confirmation form posts to the same
// tenant. An empty name means that the request is not tenant-specific and requires the scope on all tenants.
func (r *request) chooseTenant(need admin.Permission) {
	if !need.OfTenant {
		return
	}
	name := strings.ToLower(strings.TrimSpace(r.http.FormValue("tenant"))) // no name has capitals or spaces
	if name == "" && !r.visitor.token.Allows(need.Scope, "") {
		name = r.visitor.token.FirstTenant(need.Scope)
	}
	r.visitor.tenant = name
	r.query.Set("tenant", name)
	r.http = r.http.WithContext(r.http.Context()) // a copy
	r.http.URL = &url.URL{Path: r.http.URL.Path, RawQuery: r.query.Encode()}
}

// link is an entry of the navigation.
type link struct{ Path, Title, URL string }

// navigation returns the pages that are in use and that the visitor may open.
func (v visitor) navigation(pages []page.Page) (links []link) {
	for _, p := range pages {
		switch {
		case v.token == nil || p.Path != section(p.Path):
		case p.InUse != nil && !p.InUse():
		case !v.token.Allows(p.Need.Scope, "") && (!p.Need.OfTenant || v.token.FirstTenant(p.Need.Scope) == ""):
		case p.Data && v.token.Allows(p.Need.Scope, v.tenant):
			links = append(links, link{p.Path, p.Title, v.inTenant(p.Path)})
		default:
			links = append(links, link{p.Path, p.Title, p.Path})
		}
	}
	return links
}

// inTenant returns the URL of the page at path for the visitor's current tenant.
func (v visitor) inTenant(path string) string {
	if v.tenant == "" {
		return path
	}
	return path + "?tenant=" + url.QueryEscape(v.tenant)
}
