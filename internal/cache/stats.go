package cache

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"klatch/internal/telemetry/metrics"
)

// Stats is a snapshot of a cache's counters. klatch.CacheStats has the same fields, and documents them.
type Stats struct {
	Hits, Misses, Stale uint64
	Loads, LoadErrors   uint64
	Evictions           uint64
	Entries, Bytes      uint64
}

type counters struct {
	hits                                        stripedCounter
	misses, stale, loads, loadErrors, evictions atomic.Uint64
	bytes                                       atomic.Int64
	loadTimes                                   metrics.Histogram
}

// stripedCounter is a counter that goroutines can increment without sharing a CPU cache line.
type stripedCounter [1 << stripeBits]struct {
	atomic.Uint64
	_ [56]byte
}

const stripeBits = 6

// add picks the stripe by Fibonacci hashing of the stack address, which differs between goroutines and costs nothing.
func (s *stripedCounter) add(n uint64) {
	var local byte
	s[uint64(uintptr(unsafe.Pointer(&local)))*0x9e3779b97f4a7c15>>(64-stripeBits)].Add(n)
}

func (s *stripedCounter) sum() (n uint64) {
	for i := range s {
		n += s[i].Load()
	}
	return n
}

// countStale counts a read of e if it is served past its TTL.
func (c *core) countStale(e *entry) {
	if e.expires > e.ttl && e.age() >= e.ttl {
		c.stats.stale.Add(1)
	}
}

// Stats returns the counters of this node's part of the cache.
func (c *core) Stats() Stats {
	c.values.CleanUp() // apply pending evictions
	s := c.stats
	return Stats{
		Hits: s.hits.sum(), Misses: s.misses.Load(), Stale: s.stale.Load(),
		Loads: s.loads.Load(), LoadErrors: s.loadErrors.Load(), Evictions: s.evictions.Load(),
		Entries: uint64(c.values.EstimatedSize()), Bytes: uint64(s.bytes.Load()),
	}
}

// Summary describes this node's part of a cache.
type Summary struct {
	Name   string
	Tagged bool // the option Tags is set
	Stats
}

// All yields a summary of each cache, in order of creation.
func (h *Hub) All(yield func(Summary) bool) {
	for _, c := range h.list() {
		if !yield(Summary{Name: c.name, Tagged: c.opts.Tags != nil, Stats: c.Stats()}) {
			return
		}
	}
}

// measurement holds the metrics of one or more caches.
type measurement struct {
	Stats
	loadTimes metrics.Distribution
}

func (c *core) measure() measurement { return measurement{c.Stats(), c.stats.loadTimes.Read()} }

func (m measurement) plus(o measurement) measurement {
	return measurement{Stats{
		Hits: m.Hits + o.Hits, Misses: m.Misses + o.Misses, Stale: m.Stale + o.Stale,
		Loads: m.Loads + o.Loads, LoadErrors: m.LoadErrors + o.LoadErrors, Evictions: m.Evictions + o.Evictions,
		Entries: m.Entries + o.Entries, Bytes: m.Bytes + o.Bytes,
	}, m.loadTimes.With(o.loadTimes)}
}

// maxLabels limits the caches that have their own label in metrics. Those created later share otherLabel.
const maxLabels, otherLabel = 64, "(other)"

// WriteMetrics writes the metrics of all caches.
func (h *Hub) WriteMetrics(out metrics.Writer) {
	byLabel := map[string]measurement{}
	for i, c := range h.list() {
		label := strings.ToValidUTF8(c.name, "?")
		if i >= maxLabels {
			label = otherLabel
		}
		byLabel[label] = byLabel[label].plus(c.measure())
	}
	for label, m := range byLabel {
		out.Counters("klatch_go_cache_reads_total", "Keys read from a Go cache, by result: hit or miss.",
			"result", metrics.Counts{"hit": m.Hits, "miss": m.Misses}, "cache", label)
		out.Counter("klatch_go_cache_stale_reads_total",
			"Values served past their TTL because the reload failed or was slow.", m.Stale, "cache", label)
		out.Histogram("klatch_go_cache_load_duration_seconds",
			"Duration of the calls of a Go cache's load functions.", m.loadTimes, "cache", label)
		out.Counter("klatch_go_cache_load_errors_total",
			"Keys whose load or codec failed, panicked or timed out.", m.LoadErrors, "cache", label)
		out.Counter("klatch_go_cache_evictions_total",
			"Entries evicted from a Go cache to stay within its limits.", m.Evictions, "cache", label)
		out.Gauge("klatch_go_cache_entries", "Entries in a Go cache.", float64(m.Entries), "cache", label)
		out.Gauge("klatch_go_cache_bytes", "Estimated memory used by a Go cache.", float64(m.Bytes), "cache", label)
	}
}
