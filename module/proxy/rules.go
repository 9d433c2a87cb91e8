package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"
	"go.yaml.in/yaml/v3"

	"klatch/internal/admin/agent"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/tenant"
	"klatch/module/proxy/internal/caching"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/rules"
	"klatch/proto"
)

// rulesKey is the setting that holds a tenant's cache rules.
const rulesKey = "rules"

// site is the module's state for one version of a tenant.
type site struct {
	caching.Site
	summary inspect.Rules // describes Site.Rules
	version proto.Version // of the stored definition; 0 if there is none
}

// newSite returns the site of t, with the rules that are in force under its stored definition, which may be nil.
func (s *service) newSite(t *node.Tenant, cfg *config.Config, stored *proto.Tenant) *site {
	if stored == nil {
		stored = &proto.Tenant{}
	}
	list, source := s.settings.rulesFor(t.Name, stored.Settings)
	overridesFile := source != rules.FromFile && s.settings.fileRules(t.Name) != nil
	switch {
	case source == rules.Unparsable:
		s.host.Logger.Error("cannot parse the rules set through the API; bypassing the cache. Upgrade this node, "+
			"or replace them with klatch cache rules set", zap.String("tenant", t.Name))
	case overridesFile:
		s.host.Logger.Warn("rules set through the API override those in the configuration file; "+
			"klatch cache rules reset restores them", zap.String("tenant", t.Name))
	}
	own := config.Of[settings](cfg)
	return &site{
		Site: caching.Site{
			Tenant: t.Space, Origin: own.Origin, Rules: list,
			HealthPath: own.OriginHealth, SessionCookie: cfg.Cookie.CookieName,
		},
		summary: inspect.Rules{Source: source, Digest: inspect.Digest(list.String()), OverridesFile: overridesFile},
		version: stored.Version,
	}
}

// warnOfUnusedRules logs the names in tenant-rules that are not tenants, once the tenants are loaded. They are not an
// error, because a tenant can only be created on a running node.
func (s *service) warnOfUnusedRules(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-s.host.Tenants.Loaded():
	}
	for name := range s.settings.TenantRules {
		if s.host.Tenants.Named(name) == nil {
			s.host.Logger.Warn("tenant-rules names a tenant that does not exist; correct the name, "+
				"or create it with klatch tenant", zap.String("tenant", name))
		}
	}
}

// rulesInForce rereads the tenants before it replies, so the reply also confirms any earlier change.
func (s *service) rulesInForce(ctx context.Context, about agent.Subject) (inspect.Rules, error) {
	_ = s.host.Tenants.Refresh(ctx) // during a store outage, the known rules stay in force
	found, err := s.host.Tenants.ByName(about.Tenant)
	if err != nil {
		return inspect.Rules{}, err
	}
	return s.sites.Of(found).summary, nil
}

// fileRules returns the rules that the node's own settings give a tenant, or nil. A tenant never inherits the default
// tenant's rules, which may name that tenant's origins and add its credentials to requests.
func (s *settings) fileRules(name string) *rules.List {
	if name == proto.DefaultTenant {
		return s.Rules
	}
	return s.TenantRules[name]
}

// rulesFor returns the rules in force for a tenant with the given stored settings. Stored rules replace the file's.
func (s *settings) rulesFor(name string, stored map[string]string) (*rules.List, rules.Source) {
	if text := stored[rulesKey]; text != "" {
		list, err := rules.Parse([]byte(text))
		if err == nil {
			return list, rules.FromAPI
		}
		// Ignoring the rules could share pages that they keep private.
		list, _ = rules.Parse([]byte(`[{bypass: true}]`)) // cannot fail
		return list, rules.Unparsable
	}
	if list := s.fileRules(name); list != nil {
		return list, rules.FromFile
	}
	return nil, rules.NoSource
}

// parseTenantRules parses a mapping from tenant names to rules.
func parseTenantRules(text []byte) (lists map[string]*rules.List, err error) {
	var nodes map[string]yaml.Node
	if len(text) == 0 {
		return nil, nil
	}
	if yaml.Unmarshal(text, &nodes) != nil {
		return nil, errors.New("give each tenant's name once, with its list of rules, as in shop: [{preset: tracking}]")
	}
	lists = map[string]*rules.List{}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if err := tenant.CheckName(name); err != nil {
			return nil, err
		}
		if text, err = yaml.Marshal(new(nodes[name])); err == nil {
			lists[name], err = rules.Parse(text)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return lists, nil
}
