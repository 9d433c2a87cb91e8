package proxy

import "klatch/internal/web/traffic"

// counts holds a tenant's proxy counters.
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

// RemoveTenant drops a deleted tenant's counters.
func (p *Proxy) RemoveTenant(tenant string) { p.counts.Delete(tenant) }

// Stats holds cache statistics.
type Stats struct {
	Bytes     uint64 // total memory used by the cache
	URLs      int    // URLs with an entry in memory
	Evictions uint64 // URLs evicted to free memory

	Disk DiskStats
}

// DiskStats holds disk tier statistics. It is zero if there is no disk tier.
type DiskStats struct {
	Bytes   int64  // total file size
	Waiting int64  // bytes queued for writing
	Written uint64 // responses written
	Dropped uint64 // responses dropped because the queue or the disk was full
}

// Stats returns a snapshot of the cache statistics.
func (p *Proxy) Stats() Stats {
	s := Stats{
		Bytes: p.memory.entries.WeightedSize(), URLs: p.memory.entries.EstimatedSize(),
		Evictions: p.memory.evictions.Load(),
	}
	if d := p.disk; d != nil {
		s.Disk = DiskStats{
			Bytes: d.files.Bytes(), Waiting: d.queued.Load(), Written: d.written.Load(), Dropped: d.dropped.Load(),
		}
	}
	return s
}
