package keyspace

import (
	"sync"
	"time"
)

// Stats describe a tenant's keys. They are a by-product of [Manager.Reclaim], so they lag behind the store.
type Stats struct {
	Databases [MaxDatabases]DatabaseStats // as of this node's last pass
	Evicted   int64                       // keys that this node has evicted since it started
}

// DatabaseStats count the keys of one database.
type DatabaseStats struct {
	Keys, Expiring int64
	TTL            float64 // the sum over the expiring keys, in milliseconds
}

// count adds a value to s, or removes it if sign is -1.
func (s *DatabaseStats) count(v *Value, now time.Time, sign int64) {
	s.Keys += sign
	if !v.Expires.IsZero() {
		s.Expiring += sign
		s.TTL += float64(sign * v.Expires.Sub(now).Milliseconds())
	}
}

// tenantStats holds the Stats of all tenants.
type tenantStats struct {
	mu  sync.Mutex // guards all
	all map[string]Stats
}

// publish stores the result of a pass, whose Evicted counts only that pass.
func (t *tenantStats) publish(tenant string, pass Stats) {
	t.mu.Lock()
	defer t.mu.Unlock()
	pass.Evicted += t.all[tenant].Evicted
	if pass == (Stats{}) {
		delete(t.all, tenant)
	} else {
		t.all[tenant] = pass
	}
}

// Stats returns the tenant's statistics without reading the store. If they are due for renewal, it starts a pass in the
// background, within the time budget that the quota meter allows for all passes.
func (m *Manager) Stats() Stats {
	m.records.Quotas.Refresh(m.opts.Tenant, Kind)
	m.stats.mu.Lock()
	defer m.stats.mu.Unlock()
	return m.stats.all[m.opts.Tenant]
}
