package proxy

import "klatch/internal/web/traffic"

// counts are the counters that the proxy uses for one tenant.
type counts struct {
	tenant string
	*traffic.Cache
}

// countsOf returns the counters of a tenant.
func (p *Proxy) countsOf(tenant string) *counts {
	if known, ok := p.counts.Load(tenant); ok {
		return known.(*counts)
	}
	known, _ := p.counts.LoadOrStore(tenant, &counts{tenant, p.opts.Counts(tenant)})
	return known.(*counts)
}

// Forget drops the counters of a tenant that was removed.
func (p *Proxy) Forget(tenant string) { p.counts.Delete(tenant) }

// Stats describe the cache of a proxy.
type Stats struct {
	Bytes     uint64 // memory of everything in the cache
	URLs      int    // URLs with an entry in memory
	Evictions uint64 // URLs that were removed because memory was full

	Disk DiskStats
}

// DiskStats describe the responses on the node's own disk. They are zero without a disk tier.
type DiskStats struct {
	Bytes   int64  // the total size of the files
	Waiting int64  // bytes of responses that are queued for writing
	Written uint64 // responses that were written
	Dropped uint64 // responses that were not written, because the queue or the disk was full
}

// Stats returns the size of the cache, and what was written to the disk so far.
func (p *Proxy) Stats() Stats {
	s := Stats{Bytes: p.memory.entries.WeightedSize(), URLs: p.memory.entries.EstimatedSize(), Evictions: p.memory.evictions.Load()}
	if d := p.disk; d != nil {
		s.Disk = DiskStats{Bytes: d.files.Bytes(), Waiting: d.queued.Load(), Written: d.written.Load(), Dropped: d.dropped.Load()}
	}
	return s
}
