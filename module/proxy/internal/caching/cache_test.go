package caching

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/store"
)

// failingPurges cannot read the purge generations while down is set, like a node that fails closed.
type failingPurges struct {
	Purges
	down atomic.Bool
}

func (s *failingPurges) Latest(ctx context.Context, tenant string) (uint64, error) {
	if s.down.Load() {
		return 0, store.ErrUnavailable
	}
	return s.Purges.Latest(ctx, tenant)
}

func TestProxyBypassesTheCacheWhilePurgesAreUnknown(t *testing.T) {
	purges := &failingPurges{}
	p := newProxy(t, cacheable("x"), func(o *Options) { purges.Purges, o.Purges = o.Purges, purges })
	for i, want := range []string{"stored", "hit", "fwd=bypass", "fwd=bypass", "hit"} {
		purges.down.Store(want == "fwd=bypass")
		response := send(p, http.MethodGet, "http://shop.example/")
		if got := response.Header().Get("Cache-Status"); !strings.Contains(got, want) || response.Body.String() != "x" {
			t.Errorf("request %d: Cache-Status %q and body %q, want %q and x", i, got, response.Body, want)
		}
	}
}
