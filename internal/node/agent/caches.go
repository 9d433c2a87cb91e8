package agent

import (
	"context"
	"time"
)

// CacheKind tells what a cache holds.
type CacheKind string

// The kinds of cache.
const (
	GoCache    CacheKind = "go"    // values of a Go program, in each node's memory, for all tenants
	HTTPCache  CacheKind = "http"  // responses, in each node's memory, for all tenants
	RedisCache CacheKind = "redis" // one tenant's keys, in the store
	// ApplicationCache holds one tenant's values of an application in another language. They are at the leader.
	ApplicationCache CacheKind = "application"
)

// Cache holds the figures of a cache. Hits and Misses count from the start of a node.
type Cache struct {
	Kind        CacheKind `json:"kind"`
	Name        string    `json:"name,omitempty"`        // of a Go cache or an application cache
	Application string    `json:"application,omitempty"` // that has the application cache
	Tagged      bool      `json:"tagged"`                // its entries can have tags
	Entries     uint64    `json:"entries"`
	Bytes       uint64    `json:"bytes"`
	Hits        uint64    `json:"hits"`
	Misses      uint64    `json:"misses"`
	// Measured is when Entries and Bytes were counted in the store. It is zero before that, and for a cache in memory.
	Measured time.Time `json:"measured,omitzero"`
}

// CacheQuery selects the caches that a node reports.
type CacheQuery struct {
	Name   string // if set, Go caches with other names are left out
	Tenant string // if set, this tenant's Redis keys are included
	Space  string // if set, the application caches of the tenant with this storage space are included
}

// CacheSource returns the figures of a module's cache, or false if there is none for the query. It must not block.
type CacheSource func(CacheQuery) (Cache, bool)

// caches returns this node's part of each cache.
func (a *Agent) caches(_ context.Context, query CacheQuery) (all []Cache, _ error) {
	for c := range a.GoCaches.All {
		if query.Name == "" || query.Name == c.Name {
			all = append(all, Cache{
				Kind: GoCache, Name: c.Name, Tagged: c.Tagged,
				Entries: c.Entries, Bytes: c.Bytes, Hits: c.Hits, Misses: c.Misses,
			})
		}
	}
	for _, c := range a.ApplicationCaches.Summaries(query.Space) {
		all = append(all, Cache{
			Kind: ApplicationCache, Application: c.Application, Name: c.Cache, Tagged: true,
			Entries: c.Entries, Bytes: c.Bytes, Hits: c.Hits, Misses: c.Misses,
		})
	}
	for _, source := range a.Sources.caches {
		if c, ok := source(query); ok {
			all = append(all, c)
		}
	}
	return all, nil
}
