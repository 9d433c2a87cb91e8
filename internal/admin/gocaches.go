package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"klatch/internal/admin/agent"
	"klatch/internal/cache"
	"klatch/store"
)

// GoCacheSummary describes a Go cache. Its numbers are the sums over the nodes, and include invalidated entries that
// have not been evicted yet.
type GoCacheSummary struct {
	Name    string
	Entries uint64
	Bytes   uint64
	Hits    uint64
	Misses  uint64
	Nodes   []string
}

// GoCaches returns the Go caches of all nodes, sorted by name, and the nodes that did not reply.
func (s *Service) GoCaches(ctx context.Context) (all []GoCacheSummary, missing []string) {
	survey := agent.SurveyAll(ctx, s.Cluster, agent.GoCachesMethod, struct{}{})
	byName := map[string]GoCacheSummary{}
	for _, reply := range survey.Replies {
		for _, c := range reply.Value {
			sum := byName[c.Name]
			byName[c.Name] = GoCacheSummary{
				c.Name, sum.Entries + c.Entries, sum.Bytes + c.Bytes, sum.Hits + c.Hits, sum.Misses + c.Misses,
				append(sum.Nodes, reply.Member),
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name])
	}
	return all, survey.Missing
}

// InvalidateGoCache drops all entries of a Go cache on all nodes, and returns the nodes that have not confirmed it. It
// returns store.ErrNotFound unless some node has the cache.
func (s *Service) InvalidateGoCache(ctx context.Context, name string) (unconfirmed []string, err error) {
	if all, _ := s.GoCaches(ctx); !slices.ContainsFunc(all, func(c GoCacheSummary) bool { return c.Name == name }) {
		return nil, fmt.Errorf("%w: no node has a Go cache named %.64q", store.ErrNotFound, name)
	}
	receipt, err := s.Purges.Purge(ctx, cache.PurgeSpace(name), "") // the empty scope covers the whole space
	return receipt.Unconfirmed, err
}
