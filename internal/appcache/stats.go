package appcache

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"klatch/internal/telemetry/metrics"
)

// maxNames limits the caches of a tenant that have their own figures on a node, and maxLabels those of all tenants that
// have their own metrics. Further caches work, but their figures count as those of [Other].
const maxNames, maxLabels = 256, 512

// Other stands for the caches that are beyond a node's limit for names.
var Other = Name{"(other)", "(other)"}

// figures are the counters of one cache on this node. The node that a client calls counts the reads, and the owner of a
// key counts the rest.
type figures struct {
	name Name

	localHits, sharedHits, misses atomic.Uint64
	stored, dropped               atomic.Uint64 // fills
	entries, bytes                atomic.Int64
	used                          bool // since the last sweep; guarded by names.mu
}

func (f *figures) countReads(items []Item) {
	for _, item := range items {
		switch item.Status {
		case Hit:
			f.sharedHits.Add(1)
		case Load:
			f.misses.Add(1)
		}
	}
}

// names holds the figures of the caches that clients have used. The zero value is ready to use.
type names struct {
	checks            atomic.Uint64
	refetches, resets atomic.Uint64 // the checks with CheckReply.Everything, and with CheckReply.Reset

	mu       sync.Mutex // guards byTenant
	byTenant map[string]map[Name]*figures
}

// of returns the figures of a cache.
func (n *names) of(tenant string, name Name) *figures {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.byTenant == nil {
		n.byTenant = map[string]map[Name]*figures{}
	}
	if n.byTenant[tenant] == nil {
		n.byTenant[tenant] = map[Name]*figures{}
	}
	caches := n.byTenant[tenant]
	if caches[name] == nil && len(caches) >= maxNames {
		name = Other
	}
	if caches[name] == nil {
		caches[name] = &figures{name: name}
	}
	caches[name].used = true
	return caches[name]
}

// sweep makes room for a tenant's new names, if there is none, by forgetting those that are empty and unused.
func (n *names) sweep() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, caches := range n.byTenant {
		full := len(caches) >= maxNames
		for name, f := range caches {
			if full && !f.used && f.bytes.Load() == 0 {
				delete(caches, name)
			}
			f.used = false
		}
	}
}

// removeTenant removes the statistics of a tenant's caches, and reports whether it had any.
func (n *names) removeTenant(tenant string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, had := n.byTenant[tenant]
	delete(n.byTenant, tenant)
	return had
}

// ofTenant returns the figures of a tenant's caches, in a new map.
func (n *names) ofTenant(tenant string) map[Name]*figures {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.byTenant[tenant])
}

// byLabel returns the figures of all tenants' caches, by the names that the metrics give them.
func (n *names) byLabel() map[Name][]*figures {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[Name][]*figures{}
	for _, tenant := range slices.Sorted(maps.Keys(n.byTenant)) { // so that each scrape labels the same caches
		caches := n.byTenant[tenant]
		fits := len(all)+len(caches) <= maxLabels
		for name, f := range caches {
			if !fits && all[name] == nil {
				name = Other
			}
			all[name] = append(all[name], f)
		}
	}
	return all
}

// Summary describes this node's part of a cache.
type Summary struct {
	Name
	Entries, Bytes uint64 // of the keys that this node owns
	Hits, Misses   uint64 // of the clients that call this node; a miss runs a load function
}

// Summaries returns a summary of each of a tenant's caches, in no particular order.
func (s *Service) Summaries(tenant string) (all []Summary) {
	for name, f := range s.names.ofTenant(tenant) {
		all = append(all, Summary{
			Name: name, Entries: uint64(f.entries.Load()), Bytes: uint64(f.bytes.Load()),
			Hits: f.localHits.Load() + f.sharedHits.Load(), Misses: f.misses.Load(),
		})
	}
	return all
}

// Bytes returns the approximate memory of all values and leases.
func (s *Service) Bytes() uint64 { return s.owner.bytes() }

// WriteMetrics writes the metrics of all caches. Caches of different tenants with the same names are added up.
func (s *Service) WriteMetrics(out metrics.Writer) {
	out.Counter("klatch_application_cache_checks_total",
		"Calls that ask what has been invalidated in the application caches.", s.names.checks.Load())
	out.Counters("klatch_application_cache_flushes_total",
		"Checks after which a process drops all of its values, by kind: refetch (too much has been invalidated to "+
			"list it) or reset (the store is another one, or has gone back).",
		"kind", metrics.Counts{"refetch": s.names.refetches.Load(), "reset": s.names.resets.Load()})
	for name, all := range s.names.byLabel() {
		reads, fills := metrics.Counts{}, metrics.Counts{}
		var entries, bytes int64
		for _, f := range all {
			reads["local"] += f.localHits.Load()
			reads["shared"] += f.sharedHits.Load()
			reads["miss"] += f.misses.Load()
			fills["stored"] += f.stored.Load()
			fills["dropped"] += f.dropped.Load()
			entries += f.entries.Load()
			bytes += f.bytes.Load()
		}
		labels := []string{"application", name.Application, "cache", name.Cache}
		out.Counters("klatch_application_cache_reads_total",
			"Keys read from an application cache, by result: local (in the application's memory), shared (at a node) "+
				"or miss.", "result", reads, labels...)
		out.Counters("klatch_application_cache_fills_total",
			"Loaded values, by result: stored, or dropped because an invalidation has overtaken the load.",
			"result", fills, labels...)
		out.Gauge("klatch_application_cache_entries",
			"Values of an application cache on this node.", float64(entries), labels...)
		out.Gauge("klatch_application_cache_bytes",
			"Estimated memory of an application cache's values on this node.", float64(bytes), labels...)
	}
}
