package proxy

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/hashicorp/golang-lru/simplelru"
)

// maxLeases is the largest number of leases that a node remembers. Each lease takes about 200 bytes, because the node stores
// only a hash of the URL.
const maxLeases = 1 << 17

// lease names the node that has an object or is fetching it. Other nodes ask this node before they ask the origin, which saves
// fetches. Unlike the lease of a session, it is not a lock: if the holder does not answer quickly, the other nodes fetch the
// object themselves.
type lease struct {
	Number uint64
	Node   string
}

// leases are the leases that this node has granted.
type leases struct {
	seed maphash.Seed

	mu      sync.Mutex     // guards all fields below
	granted *simplelru.LRU // the lease of each object, by the hash of the object; a hash collision costs one more fetch
	last    uint64         // the number of the newest lease
}

func newLeases() *leases {
	granted, _ := simplelru.NewLRU(maxLeases, nil) // fails only for a size of 0
	return &leases{granted: granted, seed: maphash.MakeSeed()}
}

// grant returns the lease for an object. If another node already has the lease, grant returns that lease. Otherwise the asking
// node gets a new lease.
//
// If the holder no longer has the object, the asking node asks again, with the number of the holder's lease in q.Not. The asking
// node then gets a new lease too.
func (l *leases) grant(_ context.Context, q peerRequest) (lease, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	object := maphash.Comparable(l.seed, [3]string{q.Tenant, q.Key, q.Variant})
	if known, ok := l.granted.Get(object); ok {
		if known := known.(lease); known.Node != q.Node && known.Number != q.Not {
			return known, nil
		}
	}
	l.last++
	granted := lease{l.last, q.Node}
	l.granted.Add(object, granted)
	return granted, nil
}
