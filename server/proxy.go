package server

import (
	"net/http"
	"path/filepath"
	"time"

	"klatch/httpcache"
	"klatch/internal/config"
	"klatch/internal/disk"
	"klatch/internal/http/traffic"
	"klatch/internal/node"
	"klatch/internal/server/proxy"
	"klatch/internal/server/proxy/filecache"
)

// originIdleTimeout is below the keep-alive timeout of common servers, such as Gunicorn's 2 s, so that an origin does
// not close a connection just as a write is sent on it.
const originIdleTimeout = time.Second

// startProxy creates the caching proxy, if the node has a proxy listener or an origin.
func (h *host) startProxy() (err error) {
	if h.Config.Proxy == "" && h.Config.Origin == nil {
		return nil
	}
	h.proxy, err = proxy.New(proxy.Options{
		Purges: h.Purges, Peers: h.Bus, Node: h.Config.Name, Now: h.Now, Logger: h.RequestLogger,
		Trusted: h.Config.TrustedProxies, Purgers: h.Config.PurgeFrom,
		Timeout: h.Config.OriginTimeout, MaxConnections: h.Config.OriginConnections,
		IdleTimeout: originIdleTimeout, Problems: h.Problems,
		Policy: httpcache.New(h.Config.Cache.Policy), MaxBytes: h.Config.Cache.MaxBytes,
		MaxObject: h.Config.Cache.MaxObjectBytes, Buffers: h.Buffers,
		Details: h.Config.Cache.Details, Disk: cacheDisk(h.Config), Counts: h.cacheCounts,
		StoreID: h.StoreID,
		Changed: func(space string, paths []string) {
			if !h.hasFeed(space) { // a change feed announces the changes itself
				h.announce(space, paths, "")
			}
		},
	})
	return err
}

// proxied returns a handler that proxies each request to its tenant's origin.
func (h *host) proxied() http.Handler {
	return h.Node.ByTenant(func(t *node.Tenant, w http.ResponseWriter, r *http.Request) {
		h.proxy.Serve(w, r, (*proxy.Site)(&t.Upstream))
	})
}

// cacheCounts returns the proxy counters of the tenant that owns space.
func (h *host) cacheCounts(space string) *traffic.Cache {
	name := space
	if known := h.Tenants.InSpace(space); known != nil {
		name = known.Name
	}
	return &h.Tenants.Traffic().Tenant(space, name).Cache
}

// cacheDisk returns the disk cache options. Each node uses its own subdirectory, so several nodes can share a
// directory.
func cacheDisk(c *config.Config) filecache.Options {
	if c.Cache.Disk == "" {
		return filecache.Options{}
	}
	return filecache.Options{
		Dir: filepath.Join(c.Cache.Disk, c.Name), MaxBytes: c.Cache.DiskBytes,
		// Keep twice the store's minimum free space, so that the cache evicts before the store has to reject sessions.
		MinFree: func(s disk.Space) int64 { return 2 * c.MinFree(s) },
	}
}
