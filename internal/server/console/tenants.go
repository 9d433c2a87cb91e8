package console

import (
	"klatch/internal/cache/rules"
	"klatch/internal/config"
	"klatch/internal/membership/inspect"
	"klatch/internal/tenant"
	"klatch/proto"
)

// tenantsPerPage is the page size of the tenant list.
const tenantsPerPage = 50

// tenantsPage holds either one tenant or one page of the list.
type tenantsPage struct {
	One         *tenantDetails
	List        []*proto.Tenant
	After, Next string // pagination cursors; Next is empty on the last page
}

type tenantDetails struct {
	Name     string
	Hosts    []string
	Sessions int // -1 if the store cannot count them
	Settings []config.Effective
	Use      inspect.Survey[inspect.Use]
}

// tenants shows the tenant named in the query, or the tenant list if there is none.
func (r request) tenants() (any, error) {
	if r.tenant != "" {
		one, err := r.describeTenant(r.tenant)
		return tenantsPage{One: one}, err
	}
	after := r.query.Get("after")
	list, more, err := r.Registry.List(r.ctx, after, tenantsPerPage)
	data := tenantsPage{List: list, After: after}
	if more {
		data.Next = list[len(list)-1].Name
	}
	return data, err
}

func (r request) describeTenant(name string) (_ *tenantDetails, err error) {
	details, space := &tenantDetails{Name: name}, proto.DefaultTenant
	var record *proto.Tenant // nil for the default tenant
	if name != proto.DefaultTenant {
		if record, err = r.Registry.Get(r.ctx, name); err != nil {
			return nil, err
		}
		details.Hosts = record.Hosts
		space = record.Space()
	}
	found, err := r.Tenants.ByName(name)
	if err != nil {
		return nil, err
	}
	row := config.Effective{Key: tenant.RulesKey, Help: "cache rules; klatch cache rules get prints them"}
	if found.Rules.Source != rules.NoSource {
		row.Value = found.Rules.Digest
		row.Source = found.Rules.Source.Describe()
	}
	details.Settings = append(r.Settings(record), row)
	details.Use = inspect.SurveyAll(r.ctx, r.Cluster, inspect.UseMethod, inspect.Subject{Tenant: name})
	if details.Sessions, err = r.CountSessions(r.ctx, space); err != nil {
		details.Sessions = -1 // the rest of the page works without the store
	}
	return details, nil
}
