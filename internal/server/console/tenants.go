package console

import (
	"context"
	"net/http"

	"klatch/internal/config"
	"klatch/internal/tenant"
	"klatch/proto"
)

// tenantsPerPage is how many tenants the list shows at once.
const tenantsPerPage = 50

// Use says how much a tenant uses one node.
type Use struct {
	Limits    tenant.Limits `json:"limits"`
	Running   int           `json:"running"`   // requests, now
	BurstUsed int           `json:"burstUsed"` // at Limits.Burst, the node refuses requests

	// The requests since the start of the node. A node counts them only for its first tenants.
	Counted  bool   `json:"counted"`
	Requests uint64 `json:"requests"`
	Errors   uint64 `json:"errors"`  // status 5xx, and failed commands of Redis clients
	Limited  uint64 `json:"limited"` // over a limit
}

// tenantsPage has either one tenant or a part of the list.
type tenantsPage struct {
	One         *tenantDetails
	List        []*proto.Tenant
	After, Next string // the last name of the previous part, and of this part if more follow
}

type tenantDetails struct {
	Name     string
	Hosts    []string
	Sessions int // -1: the store cannot count them
	Settings []config.Effective
	Use      survey[Use]
}

// tenants shows the tenant that the query names, or else the list.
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
	var record *proto.Tenant // the default tenant has none
	if name != proto.DefaultTenant {
		if record, err = c.Registry.Get(ctx, name); err != nil {
			return nil, err
		}
		details.Hosts, space = record.Hosts, record.Space()
	}
	details.Settings = c.Settings(record)
	details.Use = surveyAll(ctx, c.Cluster, useMethod, Subject{Tenant: name})
	if details.Sessions, err = c.CountSessions(ctx, space); err != nil {
		details.Sessions = -1 // the rest of the page needs no store
	}
	return details, nil
}
