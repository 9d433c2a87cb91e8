package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"

	"go.uber.org/zap"

	"klatch"
	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/budget"
	"klatch/internal/config"
	"klatch/internal/http/inbound"
	"klatch/internal/http/pace"
	"klatch/internal/node"
	"klatch/internal/server/browse"
	"klatch/internal/server/console"
	"klatch/internal/server/proxy"
	"klatch/internal/server/proxy/changefeed"
	"klatch/internal/server/redis"
	"klatch/internal/telemetry/metrics/prometheus"
	"klatch/internal/testapp"
)

// host runs the servers of one node.
type host struct {
	opts   Options
	node   *node.Node
	config *config.Config
	logger *zap.Logger
	node.Services

	guard     *access.Guard
	transport transport
	buffers   *budget.Budget                // shared by all listeners
	sockets   map[string]net.Listener       // keyed by setting name
	shutdowns []func(context.Context) error // one per HTTP server
	serving   sync.WaitGroup
	stopSite  context.CancelFunc // ends the streams of Options.Site; nil without one

	admin     *admin.Service
	api       *api.API
	console   *console.Console // nil before Serve
	proxy     *proxy.Proxy     // nil without a proxy listener or an origin
	redis     *redis.Server    // nil without a Redis listener
	feedStats changefeed.Stats
}

// Check implements node.Servers.
func (h *host) Check(cfg *config.Config) (problems []error) {
	var files node.Reloader
	trial := host{config: cfg, logger: zap.NewNop(), guard: access.NewGuard(zap.NewNop())}
	if len(cfg.TLSCert) == len(cfg.TLSKey) { // a mismatch is reported by package config
		problems = append(problems, trial.transport.watch(cfg, &files))
	}
	_, err := readLogins(&cfg.Changes)
	return append(problems, trial.watchTokens(&files), err)
}

// Bind implements node.Servers.
func (h *host) Bind(n *node.Node, cfg *config.Config, files *node.Reloader, logger *zap.Logger) error {
	h.node, h.config, h.logger = n, cfg, logger
	h.buffers = budget.New(cfg.BufferBytes)
	h.guard = access.NewGuard(logger)
	h.sockets = map[string]net.Listener{}
	if err := errors.Join(h.watchTokens(files), h.transport.watch(cfg, files)); err != nil {
		return err
	}
	for _, l := range cfg.ClientListeners() {
		socket, err := listen(l.Key, l.Address)
		if err != nil {
			return err
		}
		h.sockets[l.Key] = socket
	}
	return nil
}

// Address implements node.Servers.
func (h *host) Address(setting string) string {
	if socket := h.sockets[setting]; socket != nil {
		return socket.Addr().String()
	}
	return ""
}

// Start implements node.Servers.
func (h *host) Start(services node.Services) (node.ResponseCache, error) {
	h.Services = services
	if err := h.startProxy(); err != nil || h.proxy == nil {
		return nil, err
	}
	h.OnStop(h.proxy.Close)
	return responseCache{h.proxy}, nil
}

// Serve implements node.Servers.
func (h *host) Serve(members node.Membership) error {
	if err := h.followChanges(); err != nil {
		return err
	}
	h.admin = &admin.Service{
		Node: h.node, Cluster: members, Problems: h.Problems, Guard: h.guard, Logger: h.logger,
		Tenants: apiTenants{h.Tenants}, Registry: h.Tenants.Registry,
		Events: h.Events, Purges: h.Purges, Announce: h.announce,
	}
	h.OnStop(h.admin.Close)
	h.api, h.console = h.newAPI(members), h.newConsole(members)
	for _, l := range h.config.HTTPListeners() {
		h.shutdowns = append(h.shutdowns, h.serveHTTP(l.Key))
	}
	if socket := h.sockets["redis"]; socket != nil {
		h.serveRedis(socket)
	}
	return nil
}

// Shutdown implements node.Servers.
func (h *host) Shutdown(ctx context.Context) error {
	if h.console != nil {
		h.console.Close() // its live-update streams would block the listener's shutdown
	}
	if h.proxy != nil {
		h.proxy.Drain(ctx)
	}
	if h.stopSite != nil {
		h.stopSite()
	}
	var errs []error
	for _, shutdown := range h.shutdowns {
		errs = append(errs, shutdown(ctx))
	}
	for _, socket := range h.sockets {
		_ = socket.Close() // may already have been closed by its HTTP server
	}
	if h.redis != nil {
		h.redis.Close(ctx)
	}
	h.serving.Wait()
	return errors.Join(errs...)
}

func (h *host) newAPI(members node.Membership) *api.API {
	return api.New(api.Options{
		Service: h.admin, Keys: members.Keys, Buffers: h.buffers,
		PublicHosts: h.namedHosts("http", h.Tenants.Has), AdminHosts: h.adminHosts(),
		Backup: h.node.WriteBackup, Explain: h.explainer(members.Cluster),
		Metrics: prometheus.Handler(h.writeMetrics), Browser: h.browser(members),
	})
}

func (h *host) newConsole(members node.Membership) *console.Console {
	return console.New(console.Options{
		Service: h.admin, Hosts: h.adminHosts(), Buffers: h.buffers,
		Settings: h.config.Explain, CountSessions: h.node.CountSessions,
		Sets: []page.Set{console.KeyPages(h.browser(members)), console.CachePages(h.explainer(members.Cluster))},
	})
}

func (h *host) browser(members node.Membership) *browse.Browser {
	return &browse.Browser{Secrets: members.Keys.Secrets}
}

func (h *host) adminHosts() func(string) bool { return h.namedHosts("admin", h.config.Hosts.Has) }

// handler returns the full handler chain for the HTTP listener configured by the setting key.
func (h *host) handler(key string) http.Handler {
	measured := func(next http.Handler) http.Handler {
		return h.Tenants.Traffic().Handler(key, inbound.Check(h.closeWhileDraining(next)))
	}
	site := func(next http.Handler) http.Handler {
		return anonymous(h.paced(measured(inbound.DropKlatchHeaders(h.api.WithProbes(h.config.ProbePrefix, next)))))
	}
	switch key {
	case "http":
		return measured(h.api.Public())
	case "admin":
		return measured(h.console.Handler(h.api.Admin()))
	case "app":
		return site(h.application())
	default:
		return site(h.proxied())
	}
}

// application returns the test application, combined with Options.Site if that is set.
func (h *host) application() http.Handler {
	test := testapp.New(testapp.Options{
		Middleware: h.node.SessionHandler, Node: h.config.Name, Buffers: h.buffers,
	})
	if h.opts.Site == nil {
		return test
	}
	var stopping context.Context
	stopping, h.stopSite = context.WithCancel(context.Background())
	mux := http.NewServeMux()
	mux.Handle("/app", test)
	mux.Handle("/", endStreams(stopping, h.opts.Site((*klatch.Node)(h.node))))
	return mux
}

// paced rejects clients that send a request body too slowly. The API needs no pacing: its requests have a timeout.
func (h *host) paced(next http.Handler) http.Handler {
	return pace.Handler(h.config.ClientMinRate, next)
}

// closeWhileDraining disables keep-alive while the node drains, so that clients reconnect to other nodes before the
// listeners close.
func (h *host) closeWhileDraining(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h.node.Draining() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
