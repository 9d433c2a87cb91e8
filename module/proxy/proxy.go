// Package proxy is the module for the caching reverse proxy. It caches the responses that an origin marks as shareable,
// and invalidates them on all nodes. It also adds cache rules, the CouchDB change feed and purging in the console.
//
// The setting proxy.listen opens a listener. To mount the proxy on a listener of your own, see [ForOrigin].
package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"klatch/internal/config"
	"klatch/internal/http/problem"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/platform/disk"
	"klatch/module/proxy/internal/caching"
	"klatch/module/proxy/internal/changefeed"
	"klatch/module/proxy/internal/filecache"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/upstream"
	"klatch/server"
)

// New returns the module.
func New() server.Module { return ForOrigin("") }

// ForOrigin returns the module with a default for the setting origin.url: a URL such as "http://127.0.0.1:3000", or
// several separated by commas. Unlike the setting, it needs no listener: pass "proxy" to [server.Server.Handler]
// instead. Every client of that handler can reach the origin. Without an origin, it responds with 502.
func ForOrigin(urls string) server.Module {
	return func() module.Module { return &service{defaultOrigin: urls} }
}

// listener is the name of the module's listener.
const listener = "proxy"

// originIdleTimeout is below the keep-alive timeout of common servers, such as Gunicorn's 2 s, so that an origin does
// not close a connection just as a write is sent on it.
const originIdleTimeout = time.Second

// service is the state of the module on one node.
type service struct {
	defaultOrigin string

	host        *module.Host
	settings    *settings
	sites       node.Slot[caching.Site] // read them with siteOf
	defaultSite atomic.Pointer[caching.Site]
	proxy       *caching.Proxy // nil without a listener or an origin
	counters    counters
	feedStats   changefeed.Stats
}

// Name implements module.Module.
func (*service) Name() string { return "proxy" }

// Settings implements module.Module.
func (s *service) Settings() config.Section { return &settings{defaultOrigin: s.defaultOrigin} }

// Check implements module.Checker.
func (*service) Check(c *config.Config) []error {
	_, err := readLogins(&config.Of[settings](c).Changes)
	return []error{err, checkDisk(c)}
}

// checkDisk returns an error if cache.disk is no directory, and cannot become one.
func checkDisk(c *config.Config) error {
	dir := config.Of[settings](c).Cache.Disk
	switch info, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist): // or there is no disk cache
		return nil
	case err != nil:
		return fmt.Errorf("%s: %w", c.Ref("cache.disk"), err)
	case !info.IsDir():
		return fmt.Errorf("%s: %s is not a directory", c.Ref("cache.disk"), dir)
	}
	return nil
}

// Init implements module.Initializer.
func (s *service) Init(h *module.Host) error {
	s.host = h
	s.settings = config.Of[settings](h.Config)
	s.sites = node.NewSlot(h.Parts, s.newSite)
	if h.Config.StoreReplaced && s.settings.Cache.Disk != "" {
		h.Purges.PurgeBefore(h.Now()) // an older copy of the store has the same ID but lacks recent purges
	}
	return nil
}

// Start implements module.Module.
func (s *service) Start(h *module.Host) (err error) {
	h.Problems.Declare(upstream.Down)
	h.Problems.Declare(changefeed.Down)
	s.setDefaultSite(h.Config.Current())
	h.OnReload(s.setDefaultSite)
	if !s.settings.enabled() {
		return nil
	}
	s.counters.tenants = h.Tenants
	s.proxy, err = caching.New(s.options())
	if err != nil {
		return err
	}
	s.proxy.Register(h.Mux)
	h.Agent.Add(s.counters.addTo)
	h.Agent.AddCache(s.describeCache)
	h.OnRaiseEpochs(s.proxy.RaiseEpochs)
	h.OnTenantRemoved(func(space string) {
		s.proxy.RemoveTenant(space)
		s.counters.prune()
	})
	h.OnStop(s.proxy.Close)
	return nil
}

func (s *service) options() caching.Options {
	h, cache := s.host, &s.settings.Cache
	opts := caching.Options{
		Node: h.Config.Name, Peers: h.Bus, Purges: h.Purges, StoreID: h.StoreID, Changed: s.announceWrite,
		Trusted: h.Config.TrustedProxies, Purgers: s.settings.PurgeFrom, Details: cache.Details, Rules: s.rulesOf,
		Timeout: s.settings.OriginTimeout, MaxConnections: s.settings.OriginConnections, IdleTimeout: originIdleTimeout,
		Policy: httpcache.New(cache.Policy), MaxBytes: cache.MaxBytes, MaxObject: cache.MaxObjectBytes,
		Buffers: h.Buffers, Counts: s.counters.of, Problems: h.Problems, Now: h.Now, Logger: h.RequestLogger,
	}
	if cache.Disk != "" {
		opts.Disk = filecache.Options{
			Dir:      filepath.Join(cache.Disk, h.Config.Name), // so that several nodes can share a directory
			MaxBytes: cache.DiskBytes,
			// With twice the store's minimum, the cache evicts before the store has to reject sessions.
			MinFree: func(space disk.Space) int64 { return 2 * h.Config.MinFree(space) },
		}
	}
	return opts
}

// Serve implements module.Server.
func (s *service) Serve() error {
	s.host.Admin.ExpandURLs = func(t *node.Tenant, urls []string) []string {
		return s.siteOf(t).Rules.WithCanonical("", urls)
	}
	return s.followChanges()
}

// Handler implements module.HTTPHandler.
func (s *service) Handler(name string, next http.Handler) http.Handler {
	switch {
	case name != listener:
		return next
	case s.proxy == nil:
		return problem.New(http.StatusBadGateway, "no-origin", "The proxy has no origin",
			"Create the module with proxy.ForOrigin.")
	}
	return s.host.Node.ByTenant(func(t *node.Tenant, w http.ResponseWriter, r *http.Request) {
		s.proxy.Serve(w, r, s.siteOf(t))
	})
}

// Drain implements module.Drainer.
func (s *service) Drain(ctx context.Context) {
	if s.proxy != nil {
		s.proxy.Drain(ctx)
	}
}
