package caching

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxLeases bounds the lease table. An entry takes about 200 bytes, since only a hash of the URL is stored.
const maxLeases = 1 << 17

// lease identifies the node that has an object or is fetching it. Peers try that node before the origin. Unlike a
// session lease, it is not a lock: if the holder is slow to reply, peers fetch the object themselves.
type lease struct {
	Number uint64
	Node   string
}

// leases tracks the leases granted by this node.
type leases struct {
	seed maphash.Seed

	mu      sync.Mutex                    // guards all fields below
	granted *simplelru.LRU[uint64, lease] // by object hash; a collision costs one extra fetch
	last    uint64                        // most recent lease number
}

func newLeases() *leases {
	granted, _ := simplelru.NewLRU[uint64, lease](maxLeases, nil) // fails only for a size of 0
	return &leases{granted: granted, seed: maphash.MakeSeed()}
}

// grant returns an object's lease: the existing one if another node holds it, or else a new one for the caller.
//
// If the holder no longer has the object, the caller retries with that lease's number in q.Not to take it over.
func (l *leases) grant(_ context.Context, q peerRequest) (lease, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	object := maphash.Comparable(l.seed, [3]string{q.Tenant, q.Key, q.Variant})
	if known, ok := l.granted.Get(object); ok && known.Node != q.Node && known.Number != q.Not {
		return known, nil
	}
	l.last++
	granted := lease{l.last, q.Node}
	l.granted.Add(object, granted)
	return granted, nil
}
