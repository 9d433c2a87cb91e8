package nodetest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"klatch"
)

// Price is a cached value.
type Price struct {
	Cents int
	Brand string
}

// Source is a fake database behind the caches.
type Source struct {
	Cents atomic.Int64
	Loads atomic.Int64
	Down  atomic.Bool
}

// ErrDown is the error of a Source that is down.
var ErrDown = errors.New("the database is down")

// Load returns the price of a product.
func (s *Source) Load(_ context.Context, sku string) (Price, error) {
	s.Loads.Add(1)
	if s.Down.Load() {
		return Price{}, ErrDown
	}
	if strings.HasPrefix(sku, "no ") {
		return Price{}, klatch.ErrNotFound
	}
	cents := int(s.Cents.Load())
	time.Sleep(time.Millisecond) // let writes race with the load
	return Price{cents, "acme"}, nil
}

// Caches returns a cache of s on each node.
func Caches(
	all []*klatch.Node, s *Source, opts klatch.CacheOptions[string, Price],
) (caches []*klatch.Cache[string, Price]) {
	opts.Tags = func(_ string, p Price) []string { return []string{p.Brand} }
	for _, node := range all {
		caches = append(caches, klatch.NewCache(node, "prices", s.Load, opts))
	}
	return caches
}
