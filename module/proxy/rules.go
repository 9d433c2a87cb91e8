package proxy

import (
	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/module/proxy/internal/caching"
	"klatch/module/proxy/internal/rules"
	"klatch/proto"
)

// rulesKey is the setting that holds a tenant's cache rules.
const rulesKey = "rules"

// newSite returns the site of a tenant with the given configuration. stored is nil for the default tenant.
func (s *service) newSite(t *node.Tenant, cfg *config.Config, stored *proto.Tenant) *caching.Site {
	own := config.Of[settings](cfg)
	site := &caching.Site{
		Tenant: t.Space, Origin: own.Origin, Rules: own.Rules,
		HealthPath: own.OriginHealth, SessionCookie: cfg.Cookie.CookieName,
	}
	if stored == nil {
		return site
	}
	// cfg lacks rules that this release cannot parse. Ignoring them could share pages that they keep private.
	if _, err := rules.Parse([]byte(stored.Settings[rulesKey])); err != nil {
		s.host.Logger.Error("cannot parse the tenant's rules; bypassing the cache. Upgrade this node, "+
			"or replace them with klatch tenant set", zap.String("tenant", t.Name), zap.Error(err))
		site.Rules, _ = rules.Parse([]byte(`[{bypass: true}]`)) // cannot fail
	}
	return site
}
