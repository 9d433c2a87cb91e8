package console

import (
	"slices"
	"time"

	"klatch/internal/http/traffic"
	"klatch/internal/membership/inspect"
	"klatch/proto"
)

// slowRequest is a row on the Requests page.
type slowRequest struct {
	inspect.SlowRequest
	Node string
}

// Tenant returns the name of the request's tenant.
func (r slowRequest) Tenant() string { return proto.TenantName(r.Space) }

// requests lists recent slow or failed requests from all nodes, newest first.
func (r request) requests() (any, error) {
	if _, err := r.Tenants.ByName(r.tenant); err != nil {
		return nil, err
	}
	all := inspect.SurveyAll(r.ctx, r.Cluster, inspect.SlowMethod, inspect.Subject{Tenant: r.tenant})
	var rows []slowRequest
	for _, reply := range all.Replies {
		for _, slow := range reply.Value {
			rows = append(rows, slowRequest{slow, reply.Member})
		}
	}
	slices.SortFunc(rows, func(a, b slowRequest) int { return b.Finished.Compare(a.Finished) })
	return struct {
		Tenant    string
		Rows      []slowRequest
		Missing   []string
		SlowAfter time.Duration
	}{r.tenant, rows[:min(len(rows), traffic.MaxSlow)], all.Missing, traffic.SlowAfter}, nil
}
