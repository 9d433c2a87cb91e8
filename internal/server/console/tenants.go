package console

import (
	"context"
	"net/http"

	"klatch/internal/config"
	"klatch/internal/membership/inspect"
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
	Use      survey[inspect.Use]
}

// tenants shows the tenant named in the query, or the tenant list if there is none.
func (c *Console) tenants(r *http.Request) (any, error) {
	query := r.URL.Query()
	if name := query.Get("tenant"); name != "" {
		one, err := c.describeTenant(r.Context(), name)
		return tenantsPage{One: one}, err
	}
	list, more, err := c.Registry.List(r.Context(), query.Get("after"), tenantsPerPage)
	data := tenantsPage{List: list, After: query.Get("after")}
	if more {
		data.Next = list[len(list)-1].Name
	}
	return data, err
}

func (c *Console) describeTenant(ctx context.Context, name string) (_ *tenantDetails, err error) {
	details, space := &tenantDetails{Name: name}, proto.DefaultTenant
	var record *proto.Tenant // nil for the default tenant
	if name != proto.DefaultTenant {
		if record, err = c.Registry.Get(ctx, name); err != nil {
			return nil, err
		}
		details.Hosts, space = record.Hosts, record.Space()
	}
	details.Settings = c.Settings(record)
	details.Use = surveyAll(ctx, c.Cluster, inspect.UseMethod, inspect.Subject{Tenant: name})
	if details.Sessions, err = c.CountSessions(ctx, space); err != nil {
		details.Sessions = -1 // the rest of the page works without the store
	}
	return details, nil
}
