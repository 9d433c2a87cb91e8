package caching

import (
	"context"
	"slices"
	"sync/atomic"

	"klatch/cluster"
)

// Leases are kept in memory by the owners of their URLs. When a node restarts, joins or leaves, some leases are lost
// and others name a node that no longer has the object, although other peers do. After such a change, a node that gets
// a lease therefore searches its peers before it goes to the origin, for as long as that pays off.

// searchMethod is like fetchMethod, but does not wait for a fetch, which may itself be waiting for the caller.
var searchMethod = cluster.Method[peerRequest, peerReply]{
	Name: "proxy.search", AckTimeout: ackTimeout,
}

// maxFruitless is the number of consecutive searches without a result after which a node relies on leases alone, until
// the members change again.
const maxFruitless = 256

// searches decides whether a search is worthwhile. It is safe for concurrent use.
type searches struct {
	members   atomic.Uint64 // sum of the incarnations of the live members
	fruitless atomic.Int64
}

// begin reports whether to search, and counts the search as fruitless until found is called.
func (s *searches) begin(members []cluster.Member) bool {
	var sum uint64
	for _, m := range members {
		if m.Alive {
			sum += m.Incarnation
		}
	}
	if s.members.Swap(sum) != sum {
		s.fruitless.Store(0)
	}
	return s.fruitless.Add(1) <= maxFruitless
}

func (s *searches) found() { s.fruitless.Store(0) }

// search looks for m's object on up to maxHolders of the members, for at most ackTimeout. It returns nil if it
// finds none.
func (p *peers) search(ctx context.Context, m *miss, q peerRequest, members []string) *object {
	if m.stored != nil || m.purged || !p.searches.begin(p.opts.Peers.Members()) {
		return nil // the peers' entries have expired or been purged along with this node's
	}
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()
	for asked, peer := 0, p.opts.Node; asked < maxHolders; asked++ {
		members = slices.DeleteFunc(members, func(name string) bool { return name == peer })
		if len(members) == 0 {
			break
		}
		peer = cluster.Owner(members, q.Tenant+q.Key) // spreads the searches
		if o, _ := p.objectFrom(ctx, peer, searchMethod, m, &q); o != nil {
			p.searches.found()
			return o
		}
	}
	return nil
}

// searchForPeer serves searchMethod.
func (p *peers) searchForPeer(_ context.Context, q peerRequest) (peerReply, error) {
	return p.storedForPeer(q), nil
}
