package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"klatch/internal/access"
	"klatch/internal/membership/inspect"
)

// permission is the access required to view a page or perform an action.
type permission struct {
	scope access.Scope
	// ofTenant means that the scope on a single tenant suffices. The handler must then confine itself to the visitor's
	// tenant.
	ofTenant bool
	// urlField names a query parameter. If it holds a URL with a host, that host selects the tenant.
	urlField string
}

// forCluster requires the scope on all tenants.
func forCluster(scope access.Scope) permission { return permission{scope: scope} }

// forTenant requires the scope on the request's tenant.
func forTenant(scope access.Scope) permission { return permission{scope: scope, ofTenant: true} }

// forURL requires the scope on the tenant that serves the URL in the given query parameter.
func forURL(scope access.Scope, field string) permission {
	return permission{scope: scope, ofTenant: true, urlField: field}
}

// authorize calls serve if the visitor has the permission.
func (r request) authorize(need permission, serve func(request)) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	r.ctx, r.query = ctx, r.URL.Query()
	r.Body = http.MaxBytesReader(r.w, r.Body, maxForm)
	if err := r.ParseForm(); err != nil && r.Method == http.MethodPost { // or its fields would count as empty
		r.fail(http.StatusBadRequest, fmt.Errorf("the form is malformed or exceeds %d bytes; "+
			"the klatch command accepts longer input", maxForm))
		return
	}
	switch err := r.chooseTenant(need); {
	case err != nil:
		r.fail(http.StatusBadRequest, err)
	case r.token.Allows(need.scope, r.tenant):
		serve(r)
	case r.URL.Path == "/" && r.token.FirstTenant(access.Read) != "": // landing page for a single-tenant token
		r.redirect("/tenants")
	default:
		whose := "all tenants"
		if r.tenant != "" {
			whose = "this tenant"
		}
		r.Guard.Refuse(ctx, r.RemoteAddr, access.OtherScope, r.Name())
		text := fmt.Sprintf("Your token %s lacks the scope %s for %s. Log in with another one.",
			r.Name(), need.scope, whose)
		r.write(http.StatusForbidden, "message", frame{Title: "Not allowed", Data: text})
	}
}

// chooseTenant sets the visitor's tenant, and puts it into the query so that a confirmation form posts to the same
// tenant. An empty name means that the request is not tenant-specific and requires the scope on all tenants.
func (r *request) chooseTenant(need permission) error {
	if !need.ofTenant {
		return nil
	}
	name := r.FormValue("tenant")
	if target, err := inspect.ParseURL(r.query.Get(need.urlField)); need.urlField != "" && err == nil {
		found, err := r.Tenants.ByHost(target.Host)
		if err != nil {
			return err
		}
		name = found.Name
	}
	if name == "" && !r.token.Allows(need.scope, "") {
		name = r.token.FirstTenant(need.scope)
	}
	r.tenant = name
	r.query.Set("tenant", name)
	r.Request = r.WithContext(r.Context()) // a copy
	r.URL = &url.URL{Path: r.URL.Path, RawQuery: r.query.Encode()}
	return nil
}

// link is an entry of the navigation.
type link struct{ Path, Title, URL string }

// Navigation returns the pages that the visitor may open, in two groups: the cluster and a tenant's data. Empty groups
// are omitted.
func (v visitor) Navigation() [][]link {
	var cluster, data []link
	for _, p := range pages {
		switch {
		case v.token == nil || p.Path != p.section():
		case !v.token.Allows(p.need.scope, "") && (!p.need.ofTenant || v.token.FirstTenant(p.need.scope) == ""):
		case !p.data:
			cluster = append(cluster, link{p.Path, p.Title, p.Path})
		case v.token.Allows(p.need.scope, v.tenant):
			data = append(data, link{p.Path, p.Title, v.inTenant(p.Path)})
		default:
			data = append(data, link{p.Path, p.Title, p.Path})
		}
	}
	return slices.DeleteFunc([][]link{cluster, data}, func(group []link) bool { return group == nil })
}

// inTenant returns the URL of the page at path for the visitor's current tenant.
func (v visitor) inTenant(path string) string {
	if v.tenant == "" {
		return path
	}
	return path + "?tenant=" + url.QueryEscape(v.tenant)
}
