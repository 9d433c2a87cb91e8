package keyspace

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/record/quota"
	"klatch/proto"
)

// mayEvict reports whether the policy allows the eviction of v.
func (p *reclaimer) mayEvict(v *Value) bool {
	if v.Expires.IsZero() {
		return p.request.Policy == quota.AllKeysLRU
	}
	return p.request.Policy != quota.NoEviction
}

// rank returns victim.rank, as far as this node knows it.
func (p *reclaimer) rank(key proto.Key, v *Value) int64 {
	if p.request.Policy == quota.VolatileTTL {
		return v.Expires.UnixMilli()
	}
	return max(v.Version.Time().UnixMilli(), p.lastRead(key))
}

var errEvicted = errors.New("enough keys are evicted")

// evict evicts the keys with the lowest ranks until the usage reaches the target. If there are more candidates than
// the sample holds, it estimates the highest rank to evict, and finds those keys in a second scan. Either way, one pass
// frees all that is needed, so the cost per evicted byte does not depend on the number of keys.
func (p *reclaimer) evict(ctx context.Context, candidates *sample) error {
	candidates.trim()
	lowest := p.lowest(ctx, candidates.victims, candidates.threshold)
	if candidates.threshold == 0 || len(lowest) == 0 {
		p.replace(ctx, lowest)
		return nil
	}
	cutoff := lowest[len(lowest)-1].rank
	batch := candidates.victims[:0]
	flush := func() {
		p.replace(ctx, slices.DeleteFunc(p.lowest(ctx, batch, 0), func(v victim) bool { return v.rank > cutoff }))
		batch = batch[:0]
	}
	err := p.scan(ctx, func(v victim) error {
		if v.evictable && v.rank <= cutoff {
			batch = append(batch, v)
			if len(batch) == candidates.size {
				flush()
			}
		}
		if p.usage[quota.Cache] <= p.request.Target {
			return errEvicted
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEvicted) {
		return err
	}
	flush()
	return nil
}

// lowest sorts victims by rank, and returns as many as must be evicted. Each stands for at least minBytes.
func (p *reclaimer) lowest(ctx context.Context, victims []victim, minBytes float64) []victim {
	if p.request.Policy != quota.VolatileTTL {
		p.rankByPeers(ctx, victims)
	}
	sortVictims(victims)
	n := 0
	for excess := float64(p.usage[quota.Cache] - p.request.Target); excess > 0 && n < len(victims); n++ {
		excess -= max(float64(victims[n].bytes), minBytes)
	}
	return victims[:n]
}

func sortVictims(all []victim) {
	slices.SortFunc(all, func(a, b victim) int { return cmp.Compare(a.rank, b.rank) })
}

// sample is a random sample of victims, weighted by their size. See Duffield, Lund and Thorup, "Priority sampling for
// estimation of arbitrary subset sums" (2007).
type sample struct {
	size    int
	victims []victim
	// threshold is the highest priority that was dropped, or zero. A smaller victim stands for this many bytes.
	threshold float64
}

func (s *sample) add(v victim) {
	uniform := (float64(crc32.ChecksumIEEE([]byte(v.key.ID))) + 1) / (1 << 32) // random, because IDs end in a hash
	v.priority = float64(v.bytes) / uniform
	if v.priority > s.threshold {
		s.victims = append(s.victims, v)
		if len(s.victims) == 2*s.size {
			s.trim()
		}
	}
}

// trim reduces the sample to its size.
func (s *sample) trim() {
	if len(s.victims) > s.size {
		slices.SortFunc(s.victims, func(a, b victim) int { return cmp.Compare(b.priority, a.priority) })
		s.threshold = s.victims[s.size].priority
		s.victims = slices.Delete(s.victims, s.size, len(s.victims))
	}
}

// A read must not cause a write, so only the near cache knows when a key was last read. A pass queries peers. A key
// that is in no near cache ranks by its last write.

// lastReadMethod returns when a node last read each of some records, in Unix milliseconds, or zero.
var lastReadMethod = cluster.Method[lastReadRequest, []int64]{Name: "keyspace.last-read"}

type lastReadRequest struct {
	Tenant string
	IDs    []string
}

const (
	// lastReadBatch keeps a lastReadRequest below the size limit of an RPC.
	lastReadBatch = 3000
	// lastReadTimeout is how long one ranking waits for the peers in all.
	lastReadTimeout = time.Second
)

// Register registers the manager's RPC handlers, for all tenants.
func (m *Manager) Register(mux *cluster.Mux) {
	cluster.Handle(mux, flushingMethod, m.serveFlushing)
	cluster.Handle(mux, flushedMethod, m.serveFlushed)
	cluster.Handle(mux, contendedMethod, m.permits.mark)
	cluster.Handle(mux, beginPermitMethod, m.permits.begin)
	cluster.Handle(mux, endPermitMethod, m.permits.end)
	cluster.Handle(mux, lastReadMethod, func(_ context.Context, r lastReadRequest) ([]int64, error) {
		times := make([]int64, len(r.IDs))
		for i, id := range r.IDs {
			times[i] = m.lastRead(proto.Key{Tenant: r.Tenant, Kind: Kind, ID: id})
		}
		return times, nil
	})
}

func (m *Manager) lastRead(key proto.Key) int64 {
	if entry, ok := m.table.Inspect(key); ok {
		return entry.Value.read.Load()
	}
	return 0
}

// rankByPeers raises the rank of the keys that peers have read, starting with the likeliest victims. A peer that does
// not reply only makes the choice less accurate.
func (p *reclaimer) rankByPeers(ctx context.Context, victims []victim) {
	if p.opts.Peers == nil || len(p.opts.Peers.Members()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastReadTimeout)
	defer cancel()
	sortVictims(victims)
	for part := range slices.Chunk(victims, lastReadBatch) {
		request := lastReadRequest{Tenant: p.opts.Tenant}
		for _, v := range part {
			request.IDs = append(request.IDs, v.key.ID)
		}
		for _, reply := range cluster.CallAll(ctx, p.opts.Peers, lastReadMethod, request) {
			for i, read := range reply.Value[:min(len(reply.Value), len(part))] {
				part[i].rank = max(part[i].rank, read)
			}
		}
	}
}
