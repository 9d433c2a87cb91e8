package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/internal/membership/inspect"
	"klatch/proto"
	"klatch/store"
)

// This file serves the console's queries for node-local tenant state; see inspect.Responder.

func (n *Node) lockQueue(_ context.Context, about inspect.Subject) (inspect.Queue, error) {
	found, err := n.tenants.ByName(about.Tenant)
	if err != nil {
		return inspect.Queue{}, err
	}
	return inspect.Queue{Incarnation: n.incarnation, Requests: found.Sessions.Locker().Queued(about.Session)}, nil
}

func (n *Node) explainRequest(ctx context.Context, q inspect.CacheQuery) (report inspect.CacheReport, err error) {
	found, err := n.tenants.ByName(q.Tenant)
	if err != nil || n.proxy == nil {
		return report, err
	}
	r, err := q.Request.HTTP(ctx)
	if err != nil {
		return report, err
	}
	report = n.proxy.Explain(r, &found.Upstream)
	report.Rules = found.Rules
	return report, nil
}

func (n *Node) slowRequests(_ context.Context, about inspect.Subject) ([]inspect.SlowRequest, error) {
	all := n.tenants.traffic.Slow()
	if about.Tenant == "" {
		return all, nil
	}
	found, err := n.tenants.ByName(about.Tenant)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(r inspect.SlowRequest) bool { return r.Space != found.Space }), nil
}

func (n *Node) tenantUse(_ context.Context, about inspect.Subject) (use inspect.Use, err error) {
	found, err := n.tenants.ByName(about.Tenant)
	if err != nil {
		return use, err
	}
	use.Limits, use.Running, use.BurstUsed = found.Limiter.Usage(time.Now())
	use.Counted = !n.tenants.traffic.Shared(found.Traffic)
	if use.Counted {
		use.Requests, use.Errors = found.Traffic.Total()
		commands := &found.Traffic.Redis
		use.Requests += commands.Latency.Read().Count
		use.Errors += commands.Failed.Load()
		use.Limited = found.Traffic.Limited.Load() + commands.Limited.Load()
	}
	return use, nil
}

// CountSessions returns the number of stored sessions in a tenant's space. The count is not worth a scan.
func (n *Node) CountSessions(ctx context.Context, space string) (int, error) {
	if store.Scans(n.store) || n.observed.Refuses() {
		return 0, errors.ErrUnsupported
	}
	return store.Count(ctx, n.store, proto.Key{Tenant: space, Kind: proto.KindSession})
}
