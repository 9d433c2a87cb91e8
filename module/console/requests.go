package console

import (
	"slices"
	"time"

	"klatch/internal/admin/agent"
	"klatch/internal/admin/page"
	"klatch/internal/http/traffic"
	"klatch/proto"
)

// slowRequest is a row on the Requests page.
type slowRequest struct {
	traffic.SlowRequest
	Node string
}

// Tenant returns the name of the request's tenant.
func (r slowRequest) Tenant() string { return proto.TenantName(r.Space) }

// listRequests lists recent slow or failed requests from all nodes, newest first.
func listRequests(r page.Request) (any, error) {
	if _, err := r.Tenant(); err != nil {
		return nil, err
	}
	all := agent.SurveyAll(r.Context(), r.Admin.Cluster, agent.SlowMethod, agent.Subject{Tenant: r.Selected})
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
	}{r.Selected, rows[:min(len(rows), traffic.MaxSlow)], all.Missing, traffic.SlowAfter}, nil
}
