package redis

import (
	"maps"
	"slices"
	"sync"

	"klatch/internal/http/traffic"
	"klatch/internal/node/agent"
	"klatch/internal/record/quota"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/telemetry/vitals"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/resp"
)

// counters count a node's commands. A tenant has counts of its own if the traffic meter has a label for it.
type counters struct {
	meter       *traffic.Meter
	unsupported resp.Unsupported

	mu      sync.Mutex // guards byLabel
	byLabel map[*traffic.Tenant]*resp.Counts
}

// of returns the counts for one of the meter's labels.
func (c *counters) of(label *traffic.Tenant) *resp.Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byLabel == nil {
		c.byLabel = map[*traffic.Tenant]*resp.Counts{}
	}
	if c.byLabel[label] == nil {
		c.byLabel[label] = &resp.Counts{Shared: c.meter.Shared(label)}
	}
	return c.byLabel[label]
}

// all drops the counts of removed tenants, and returns the others.
func (c *counters) all() map[*traffic.Tenant]*resp.Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	labels := c.meter.Tenants()
	maps.DeleteFunc(c.byLabel, func(t *traffic.Tenant, _ *resp.Counts) bool { return !slices.Contains(labels, t) })
	return maps.Clone(c.byLabel)
}

func (c *counters) addToVitals(total *vitals.Counts) {
	for _, counts := range c.all() {
		total.Requests = total.Requests.With(counts.Latency.Read())
		total.Errors += counts.Failed.Load()
	}
}

// describeKeys is an agent.CacheSource.
func (p *port) describeKeys(query agent.CacheQuery) (agent.Cache, bool) {
	tenant, err := p.host.Tenants.ByName(query.Tenant)
	if query.Tenant == "" || err != nil {
		return agent.Cache{}, false
	}
	usage, measured := p.host.Records.Quotas.Measured(tenant.Space, keyspace.Kind)
	cache := agent.Cache{Kind: agent.RedisCache, Measured: measured}
	stats := p.keysOf(tenant).Stats() // starts the next measurement, if that is due
	if !measured.IsZero() {
		cache.Bytes = uint64(usage[quota.Cache] + usage[quota.CacheSessions])
		for _, database := range stats.Databases {
			cache.Entries += uint64(database.Keys)
		}
	}
	if counts := p.tenants.Of(tenant).counts(); !counts.Shared {
		cache.Hits = counts.Hits.Load()
		cache.Misses = counts.Misses.Load()
	}
	return cache, true
}

// WriteMetrics implements module.MetricsWriter.
func (p *port) WriteMetrics(out metrics.Writer) {
	out.Counters("klatch_redis_unsupported_commands_total",
		"Calls of Redis commands that klatch does not support. Commands after the first 64 are labeled other.",
		"command", p.counters.unsupported.Counts())
	out.Counter("klatch_pubsub_dropped_total",
		"Pub/sub messages dropped from a congested or broken stream, counted once per peer.",
		p.host.Cluster.Stats().Streams.MessagesDropped)
	for tenant, counts := range p.counters.all() {
		latency := counts.Latency.Read()
		if latency.Count == 0 {
			continue
		}
		outcomes := metrics.Counts{
			"ok": counts.OK.Load(), "failed": counts.Failed.Load(), "limited": counts.Limited.Load(),
		}
		out.Counters("klatch_redis_commands_total",
			"Redis commands, by outcome: ok, failed in the node or store, or rate limited.",
			"outcome", outcomes, "tenant", tenant.Name)
		out.Histogram("klatch_redis_command_duration_seconds",
			"Redis command latency. Pipelined commands report the latency of the whole pipeline.",
			latency, "tenant", tenant.Name)
	}
}
