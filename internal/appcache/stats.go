package appcache

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/telemetry/metrics"
)

// maxNames limits the caches of a tenant that have their own figures on a node, and maxLabels those of all tenants that
// have their own metrics. Further caches work, but their figures count as those of [Other].
const maxNames, maxLabels = 256, 512

// Other stands for the caches that are beyond a node's limit for names.
var Other = Name{"(other)", "(other)"}

// figures are the counters of one cache on this node. The node that a client calls counts the reads, the leader the
// fills, and each holder its entries.
type figures struct {
	localHits, sharedHits, misses atomic.Uint64
	stored, dropped               atomic.Uint64 // fills
	entries, bytes                atomic.Int64
	used                          bool // since the last sweep; guarded by names.mu
}

// count adds or removes an entry.
func (f *figures) count(entries int64, size int) {
	f.entries.Add(entries)
	f.bytes.Add(entries * int64(size))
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
	evictions         [classes]atomic.Uint64
	evictedSmall      atomic.Pointer[time.Time] // the latest eviction of smallClass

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
		caches[name] = new(figures)
	}
	caches[name].used = true
	return caches[name]
}

func (n *names) countEviction(of class, now time.Time) {
	n.evictions[of].Add(1)
	if of == smallClass {
		n.evictedSmall.Store(&now)
	}
}

// zeroEntries notes that the node has dropped all of its values.
func (n *names) zeroEntries() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, caches := range n.byTenant {
		for _, f := range caches {
			f.entries.Store(0)
			f.bytes.Store(0)
		}
	}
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

func (n *names) removeTenant(tenant string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.byTenant, tenant)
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
	Entries, Bytes uint64 // zero on the backup, so that the summaries of all nodes add up
	Hits, Misses   uint64 // of the clients that call this node; a miss runs a load function
}

// Summaries returns a summary of each of a tenant's caches, in no particular order.
func (s *Service) Summaries(tenant string) (all []Summary) {
	role, _ := s.Status()
	s.names.mu.Lock()
	defer s.names.mu.Unlock()
	for name, f := range s.names.byTenant[tenant] {
		one := Summary{Name: name, Hits: f.localHits.Load() + f.sharedHits.Load(), Misses: f.misses.Load()}
		if role == Leader || role == Apart {
			one.Entries, one.Bytes = uint64(f.entries.Load()), uint64(f.bytes.Load())
		}
		all = append(all, one)
	}
	return all
}

// WriteMetrics writes the metrics of all caches. Caches of different tenants with the same names are added up.
func (s *Service) WriteMetrics(out metrics.Writer) {
	own, holders := s.Status()
	for _, role := range []Role{Leader, Backup, Member, Apart} {
		has := 0.0
		if role == own {
			has = 1
		}
		out.Gauge("klatch_application_cache_role",
			"1 for this node's role in the application caches: leader, backup, member, or apart (without gossip).",
			has, "role", string(role))
	}
	out.Gauge("klatch_application_cache_copies",
		"Nodes that have all written values of the application caches. With 1, there is no backup.",
		float64(len(holders)))
	evictions := metrics.Counts{}
	for c, name := range classNames {
		evictions[name] = s.names.evictions[c].Load()
	}
	out.Counters("klatch_application_cache_evictions_total",
		"Values evicted from the application caches on this node, by kind: load, or a large or small written one.",
		"kind", evictions)
	out.Counter("klatch_application_cache_checks_total",
		"Calls that ask what has been invalidated in the application caches.", s.names.checks.Load())
	out.Counters("klatch_application_cache_flushes_total",
		"Checks after which a process drops all of its values, by kind: refetch (too much has been invalidated to "+
			"list it) or reset (the nodes have lost the log of invalidations).",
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
