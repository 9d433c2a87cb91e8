package server

import (
	"net/http"
	"path/filepath"

	"klatch/httpcache"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/server/proxy"
	"klatch/internal/server/proxy/filecache"
	"klatch/internal/sys/disk"
	"klatch/internal/web/traffic"
)

// startProxy creates the caching proxy, if the node has a proxy listener or an origin.
func (h *host) startProxy() (err error) {
	if h.config.Proxy == "" && h.config.Origin == nil {
		return nil
	}
	h.proxy, err = proxy.New(proxy.Options{
		Purges: h.Purges, Peers: h.Bus, Node: h.config.Name, Now: h.Now, Logger: h.logger,
		Trusted: h.config.TrustedProxies, Purgers: h.config.PurgeFrom,
		Timeout: h.config.OriginTimeout, MaxConnections: h.config.OriginConnections,
		Policy: httpcache.New(h.config.Cache.Policy), MaxBytes: h.config.Cache.MaxBytes,
		MaxObject: h.config.Cache.MaxObjectBytes,
		Details:   h.config.Cache.Details, Disk: cacheDisk(h.config), Counts: h.cacheCounts,
		StoreID: h.StoreID,
		Changed: func(space string, paths []string) {
			if !h.hasFeed(space) { // a change feed announces the changes itself
				h.announce(space, paths, "")
			}
		},
	})
	return err
}

// proxied returns the handler that passes each request to the proxy, with the origin of its tenant.
func (h *host) proxied() http.Handler {
	return h.node.ByTenant(func(t *node.Tenant, w http.ResponseWriter, r *http.Request) {
		h.proxy.Serve(w, r, (*proxy.Site)(&t.Upstream))
	})
}

// cacheCounts returns the counters of the proxy for the tenant with this space.
func (h *host) cacheCounts(space string) *traffic.Cache {
	name := space
	if known := h.Tenants.InSpace(space); known != nil {
		name = known.Name
	}
	return &h.Tenants.Traffic().Tenant(space, name).Cache
}

// cacheDisk returns the options for the responses that the cache keeps on disk. Each node uses its own subdirectory, because
// several nodes may have the same directory.
func cacheDisk(c *config.Config) filecache.Options {
	if c.Cache.Disk == "" {
		return filecache.Options{}
	}
	return filecache.Options{
		Dir: filepath.Join(c.Cache.Disk, c.Name), MaxBytes: c.Cache.DiskBytes,
		// The cache keeps twice as much space free as the store needs. So the cache makes room before the store has to refuse
		// sessions.
		MinFree: func(s disk.Space) int64 { return 2 * c.MinFree(s) },
	}
}
