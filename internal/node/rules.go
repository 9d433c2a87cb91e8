package node

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"klatch/internal/admin/agent"
	"klatch/internal/cache/rules"
	"klatch/internal/membership/inspect"
	"klatch/internal/tenant"
	"klatch/proto"
)

// setRules gives t the rules that are in force under its stored definition, which is nil if it has none.
func (e *engine) setRules(t *Tenant, stored *proto.Tenant) {
	var settings map[string]string
	if stored != nil {
		settings, t.Version = stored.Settings, stored.Version
	}
	list, source := e.config.RulesFor(t.Name, settings)
	t.Upstream.Rules = list
	t.Rules = inspect.Rules{
		Source: source, Digest: inspect.Digest(list.String()),
		OverridesFile: source != rules.FromFile && e.config.FileRules(t.Name) != nil,
	}
	switch {
	case source == rules.Unparsable:
		e.logger.Error("cannot parse the rules set through the API; bypassing the cache. Upgrade this node, "+
			"or replace them with klatch cache rules set", zap.String("tenant", t.Name))
	case t.Rules.OverridesFile:
		e.logger.Warn("rules set through the API override those in the configuration file; "+
			"klatch cache rules reset restores them", zap.String("tenant", t.Name))
	}
}

// warnOfUnusedRules logs the names in tenant-rules that are not tenants, once the tenants are loaded. They are not an
// error, because a tenant can only be created on a running node. The returned function ends the wait.
func (e *engine) warnOfUnusedRules() (stop func()) {
	stopped := make(chan struct{})
	var waiting sync.WaitGroup
	waiting.Go(func() {
		select {
		case <-stopped:
			return
		case <-e.tenants.Loaded():
		}
		for name := range e.config.TenantRules {
			if e.tenants.Named(name) == nil {
				e.logger.Warn("tenant-rules names a tenant that does not exist; correct the name, "+
					"or create it with klatch tenant", zap.String("tenant", name))
			}
		}
	})
	return func() {
		close(stopped)
		waiting.Wait()
	}
}

// overriddenDefault returns the default tenant with its stored rules.
func (e *engine) overriddenDefault(overrides *tenant.Site[Tenant]) Tenant {
	made := *e.tenants.defaultTenant
	e.offered.fillSlots(&made, e.config, overrides.Tenant)
	e.setRules(&made, overrides.Tenant)
	return made
}

// rulesInForce rereads the tenants before it replies, so the reply also confirms any earlier change.
func (n *Node) rulesInForce(ctx context.Context, about agent.Subject) (inspect.Rules, error) {
	_ = n.tenants.Refresh(ctx) // during a store outage, the known rules stay in force
	found, err := n.tenants.ByName(about.Tenant)
	if err != nil {
		return inspect.Rules{}, err
	}
	return found.Rules, nil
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
