package proxy

import (
	"slices"
	"sync"

	"klatch/internal/http/traffic"
	"klatch/internal/node"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/telemetry/vitals"
	"klatch/module/proxy/internal/caching"
)

// counters gives each of the node's tenant labels a set of proxy counters. Tenants that share a label share the set.
type counters struct {
	tenants *node.Tenants
	byLabel sync.Map // *traffic.Tenant -> *caching.Counts
}

// of returns the counters of the tenant that owns space.
func (c *counters) of(space string) *caching.Counts {
	name := space
	if known := c.tenants.InSpace(space); known != nil {
		name = known.Name
	}
	return c.labeled(c.tenants.Traffic().Tenant(space, name))
}

func (c *counters) labeled(label *traffic.Tenant) *caching.Counts {
	counts, ok := c.byLabel.Load(label)
	if !ok {
		counts, _ = c.byLabel.LoadOrStore(label, new(caching.Counts))
	}
	return counts.(*caching.Counts)
}

// all yields the counters by label.
func (c *counters) all(yield func(string, *caching.Counts) bool) {
	for _, label := range c.tenants.Traffic().Tenants() {
		if label.Name != traffic.NoTenant && !yield(label.Name, c.labeled(label)) {
			return
		}
	}
}

// prune drops the counters of labels that no longer exist.
func (c *counters) prune() {
	for label := range c.byLabel.Range {
		if !slices.Contains(c.tenants.Traffic().Tenants(), label.(*traffic.Tenant)) {
			c.byLabel.Delete(label)
		}
	}
}

// addTo adds the hits and misses to the node's vitals.
func (c *counters) addTo(total *vitals.Counts) {
	for _, counts := range c.all {
		hits := counts.Hits.Load()
		total.Hits += hits
		total.Reads += hits
		for _, misses := range counts.Misses() {
			total.Reads += misses
		}
	}
}

// describeCache is an agent.CacheSource.
func (s *service) describeCache(agent.CacheQuery) (agent.Cache, bool) {
	var total vitals.Counts
	s.counters.addTo(&total)
	cache := agent.Cache{Kind: agent.HTTPCache, Tagged: true, Hits: total.Hits, Misses: total.Reads - total.Hits}
	cache.Entries, cache.Bytes = s.proxy.Size()
	return cache, true
}

// WriteMetrics implements module.MetricsWriter.
func (s *service) WriteMetrics(out metrics.Writer) {
	if s.proxy != nil {
		s.proxy.WriteMetrics(out, s.counters.all)
	}
	out.Gauge("klatch_changes_watching",
		"Origin databases whose change feed this node reads. Each feed is read by one node.",
		float64(s.feedStats.Watching.Load()))
	out.Counter("klatch_changes_published_total",
		"Database changes that this node has purged and published.",
		s.feedStats.Published.Load())
}
