package console

import (
	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/config"
	"klatch/proto"
)

// tenantsPerPage is the page size of the tenant list.
const tenantsPerPage = 50

// tenantsPage holds either one tenant or one page of the list.
type tenantsPage struct {
	One         *tenantDetails
	List        []admin.Tenant
	After, Next string // pagination cursors; Next is empty on the last page
	// Shown holds the keys whose values the list shows. YAML documents are long, and may contain credentials.
	Shown map[string]bool
}

type tenantDetails struct {
	Name     string
	Hosts    []string
	Sessions int // -1 if the store cannot count them
	Settings []config.Effective
}

// showTenants shows the tenant named in the query, or the tenant list if there is none.
func (c *console) showTenants(r page.Request) (any, error) {
	if r.Selected != "" {
		one, err := c.describeTenant(r, r.Selected)
		return tenantsPage{One: one}, err
	}
	after := r.Query.Get("after")
	list, err := r.Admin.ListTenants(r.Context(), after, tenantsPerPage)
	shown := map[string]bool{}
	for _, s := range c.host.Config.Explain(nil) {
		shown[s.Key] = true
	}
	return tenantsPage{List: list.Items, After: after, Next: list.Next, Shown: shown}, err
}

func (c *console) describeTenant(r page.Request, name string) (_ *tenantDetails, err error) {
	details, space := &tenantDetails{Name: name}, proto.DefaultTenant
	var record *proto.Tenant // nil for the default tenant
	if name != proto.DefaultTenant {
		if record, err = r.Admin.Registry.Get(r.Context(), name); err != nil {
			return nil, err
		}
		details.Hosts = record.Hosts
		space = record.Space()
	}
	details.Settings = c.host.Config.Explain(record)
	if details.Sessions, err = c.sessions.count(r.Context(), space); err != nil {
		details.Sessions = -1 // the rest of the page works without the store
	}
	return details, nil
}
