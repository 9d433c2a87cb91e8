package console

import (
	"fmt"
	"net/http"
	"net/url"

	"klatch/internal/server/access"
)

// permission is the access required to view a page or perform an action.
type permission struct {
	scope access.Scope
	// ofTenant means that the scope on a single tenant suffices. The handler must then confine itself to the tenant
	// named in the query.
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

// authorize calls handle if the visitor has the permission.
func (c *Console) authorize(
	w http.ResponseWriter, r *http.Request, v visitor, need permission,
	handle func(http.ResponseWriter, *http.Request, visitor),
) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	var err error
	v.tenant, r, err = c.chooseTenant(r, v.token, need)
	switch {
	case err != nil:
		c.fail(w, v, http.StatusBadRequest, err)
	case v.token.Allows(need.scope, v.tenant):
		handle(w, r, v)
	case r.URL.Path == "/" && v.token.FirstTenant(access.Read) != "": // landing page for a single-tenant token
		http.Redirect(w, r, "/tenants", http.StatusSeeOther)
	default:
		whose := "all tenants"
		if v.tenant != "" {
			whose = "this tenant"
		}
		c.Guard.Refuse(r.Context(), r.RemoteAddr, access.OtherScope, v.Name())
		text := fmt.Sprintf("Your token %s lacks the scope %s for %s. Log in with another one.",
			v.Name(), need.scope, whose)
		c.write(w, http.StatusForbidden, "message", c.frame(v, "Not allowed", text))
	}
}

// chooseTenant resolves the request's tenant and returns a copy of r with that tenant in its query, so that the handler
// and the authorization check agree on it. An empty name means that the request is not tenant-specific and requires the
// scope on all tenants.
func (c *Console) chooseTenant(r *http.Request, token *access.Token, need permission) (string, *http.Request, error) {
	if !need.ofTenant {
		return "", r, nil
	}
	query, name := r.URL.Query(), r.FormValue("tenant")
	if target, err := parsePage(query.Get(need.urlField)); need.urlField != "" && err == nil {
		found, err := c.Tenants.ByHost(target.Host)
		if err != nil {
			return "", nil, err
		}
		name = found.Name
	}
	if name == "" && !token.Allows(need.scope, "") {
		name = token.FirstTenant(need.scope)
	}
	query.Set("tenant", name)
	r = r.WithContext(r.Context())
	r.URL = &url.URL{Path: r.URL.Path, RawQuery: query.Encode()}
	return name, r, nil
}

// visiblePages returns the pages that the visitor may open.
func (v visitor) visiblePages() (visible []*page) {
	for _, p := range pages {
		if v.token != nil &&
			(v.token.Allows(p.need.scope, "") || p.need.ofTenant && v.token.FirstTenant(p.need.scope) != "") {
			visible = append(visible, p)
		}
	}
	return visible
}
