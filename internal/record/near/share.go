package near

import (
	"fmt"
	"hash/maphash"
	"iter"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/maypok86/otter/v2"

	"klatch/proto"
)

// copies has all copies in memory. A tenant with a share has its own part, and all other tenants use the common part. The size
// of each part is limited.
type copies[V Value] struct {
	common *part[V]

	mu   sync.Mutex // held while shares are changed
	seed maphash.Seed
	own  [256]atomic.Pointer[map[string]*part[V]] // parts of tenants with a share, in 256 maps; a change replaces one map
}

type part[V Value] = otter.Cache[proto.Key, *Copy[V]]

func newPart[V Value](maxBytes uint64) (*part[V], error) {
	p, err := otter.New(&otter.Options[proto.Key, *Copy[V]]{
		MaximumWeight: maxBytes,
		Weigher: func(key proto.Key, c *Copy[V]) uint32 {
			return uint32(min(len(key.Tenant)+len(key.ID)+c.Value.Size()+copyOverhead, 1<<31))
		},
	})
	if err != nil {
		return nil, fmt.Errorf("near cache: %w", err)
	}
	return p, nil
}

// copyOverhead is about how many bytes an entry needs in addition to its key and value.
const copyOverhead = 200

func (m *copies[V]) shares(tenant string) *atomic.Pointer[map[string]*part[V]] {
	return &m.own[maphash.String(m.seed, tenant)%uint64(len(m.own))]
}

func (m *copies[V]) of(tenant string) *part[V] {
	if shares := m.shares(tenant).Load(); shares != nil {
		if own := (*shares)[tenant]; own != nil {
			return own
		}
	}
	return m.common
}

// give sets the part of a tenant. If own is nil, the tenant uses the common part again.
func (m *copies[V]) give(tenant string, own *part[V]) {
	place := m.shares(tenant)
	next := map[string]*part[V]{}
	if shares := place.Load(); shares != nil {
		maps.Copy(next, *shares)
	}
	next[tenant] = own
	if own == nil {
		delete(next, tenant)
	}
	place.Store(&next)
}

func (m *copies[V]) get(key proto.Key) (*Copy[V], bool) { return m.of(key.Tenant).GetIfPresent(key) }

// The caller of set and drop holds the lock of the key's shard.
func (m *copies[V]) set(key proto.Key, copy *Copy[V]) { m.of(key.Tenant).Set(key, copy) }
func (m *copies[V]) drop(key proto.Key)               { m.of(key.Tenant).Invalidate(key) }

func (m *copies[V]) parts() iter.Seq[*part[V]] {
	return func(yield func(*part[V]) bool) {
		if !yield(m.common) {
			return
		}
		for i := range m.own {
			shares := m.own[i].Load()
			if shares == nil {
				continue
			}
			for _, own := range *shares {
				if !yield(own) {
					return
				}
			}
		}
	}
}

// size returns the bytes and, roughly, the number of all copies.
func (m *copies[V]) size() (bytes uint64, copies int) {
	for p := range m.parts() {
		bytes += p.WeightedSize()
		copies += p.EstimatedSize()
	}
	return bytes, copies
}

// SetShare reserves memory for the copies of one tenant, in addition to MaxBytes. Then this tenant and the other tenants cannot
// evict the copies of each other. If maxBytes is zero, the tenant uses the common memory again.
func (c *Cache[V]) SetShare(tenant string, maxBytes uint64) error {
	c.copies.mu.Lock()
	defer c.copies.mu.Unlock()
	own := c.copies.of(tenant)
	had := own != c.copies.common
	switch {
	case maxBytes > 0 && had:
		own.SetMaximum(maxBytes)
	case maxBytes > 0:
		p, err := newPart[V](maxBytes)
		if err != nil {
			return err
		}
		c.copies.give(tenant, p)
	case had:
		c.dropCommon(tenant)
		c.copies.give(tenant, nil)
	}
	return nil
}

// dropCommon drops copies that the tenant still has in the common memory from before it got a share. These copies are old,
// because news since then was applied only to the tenant's own part.
func (c *Cache[V]) dropCommon(tenant string) {
	c.fills.await() // a goroutine that looked up the part before the share was set may still write to the common part
	for key := range c.copies.common.Keys() {
		if key.Tenant == tenant {
			c.copies.common.Invalidate(key)
		}
	}
}
