package record

import (
	"context"
	"slices"
	"strings"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// This file finds the keys for a listing if the store cannot. Only IDs travel between the nodes. The records come from
// the store, so a stale cache entry never shows.

const (
	// maxCachedIDs is the number of IDs that one page gets from the caches.
	maxCachedIDs = 500
	// cachedIDsTimeout bounds the wait for the peers.
	cachedIDsTimeout = 2 * time.Second
)

// idRange is a [store.Range] for the near cache.
type idRange struct {
	Tenant       string
	Kind         proto.Kind
	Prefix, From string
}

var cachedIDsMethod = cluster.Method[idRange, []string]{Name: "record.cached-ids"}

// cachedIDs returns, in order, the first maxCachedIDs in r that any node has cached, and the nodes that did not reply.
func (e *Engine) cachedIDs(ctx context.Context, r idRange) (ids, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, cachedIDsTimeout)
	defer cancel()
	var results []cluster.Result[[]string]
	if peers := e.cluster.Load(); peers != nil && *peers != nil {
		results = cluster.CallAll(ctx, *peers, cachedIDsMethod, r)
	}
	if len(results) == 0 { // this node is not part of a cluster
		return e.memory.firstIDs(r), nil
	}
	for _, result := range results {
		ids = append(ids, result.Value...)
		if result.Err != nil {
			missing = append(missing, result.Member)
		}
	}
	return smallest(ids), missing
}

func (e *Engine) serveCachedIDs(_ context.Context, r idRange) ([]string, error) {
	return e.memory.firstIDs(r), nil
}

// firstIDs returns the first maxCachedIDs in r, in order. Like [Engine.Sample], it visits every key, but neither blocks
// readers nor affects eviction.
func (m *entryCache) firstIDs(r idRange) []string {
	var ids []string
	var end string // once set, IDs from here on are not among the first
	for key := range m.of(proto.Key{Tenant: r.Tenant, Kind: r.Kind}).All() {
		if key.Kind != r.Kind || key.Tenant != r.Tenant || key.ID < r.From || (end != "" && key.ID >= end) ||
			!strings.HasPrefix(key.ID, r.Prefix) {
			continue
		}
		ids = append(ids, key.ID)
		if len(ids) == 2*maxCachedIDs {
			ids = smallest(ids)
			end = ids[len(ids)-1]
		}
	}
	return smallest(ids)
}

// smallest sorts ids in place, and returns the first maxCachedIDs distinct ones.
func smallest(ids []string) []string {
	slices.Sort(ids)
	ids = slices.Compact(ids)
	return ids[:min(len(ids), maxCachedIDs)]
}
