package node

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/appcache"
	"klatch/internal/config"
	"klatch/internal/events"
	"klatch/internal/membership/identity"
	"klatch/internal/node/agent"
	"klatch/internal/node/timeline"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// Servers serve the clients of one node. Package server implements the interface. [Start] calls Check, Bind, Init,
// Start and Serve once each, in this order.
type Servers interface {
	// Schema returns the settings of the modules.
	Schema() config.Schema
	// Check returns the problems with the settings and files that the servers need. Nil errors are ignored.
	Check(*config.Config) []error
	// Bind binds the listen addresses before the store is opened, so that a port in use is reported at once. Servers
	// register their reloadable files with files.
	Bind(n *Node, cfg *config.Config, files *Reloader, logger *zap.Logger) error
	// Init is called once the record engine runs, before the tenants are loaded.
	Init(*Parts) error
	// Start is called before the node joins the cluster.
	Start() error
	// Serve starts accepting requests. The node has joined the cluster, but may not be ready yet.
	Serve(Membership) error
	// Address returns the bound address of a listener, or an empty string.
	Address(setting string) string
	// Endpoint returns where clients reach the API. gossip is the IP address at which peers reach the node, if any.
	Endpoint(gossip netip.Addr) proto.APIEndpoint
	// Shutdown closes the listeners and waits for in-flight requests until ctx is done. It is always called after Bind,
	// even if startup fails.
	Shutdown(ctx context.Context) error
}

// Sealed is implemented only by [Handle] and the types that embed it.
type Sealed interface{ sealed() }

// Handle carries [Servers] through klatch.Config: server.Server embeds it.
type Handle struct{ servers Servers }

// NewHandle returns a handle for servers.
func NewHandle(servers Servers) Handle { return Handle{servers} }

func (Handle) sealed() {}

// unwrap is not part of Sealed, because its result would make the whole node reachable from klatch.Config. See
// docs/contributing/architecture.md#keeping-klatch-cheap-to-import.
func (h Handle) unwrap() Servers { return h.servers }

// ServersOf returns the servers in a handle. For nil, it returns servers that refuse the settings for listeners.
func ServersOf(handle Sealed) Servers {
	if handle == nil {
		return noServers{}
	}
	return handle.(interface{ unwrap() Servers }).unwrap()
}

// Facade returns a *klatch.Node for n, which package server passes to a program's site. Package klatch sets the
// variable once, in its init function, and so keeps that constructor out of its public API.
var Facade func(n *Node) any

// Parts are the components of a node that servers build on.
type Parts struct {
	Self     proto.Sender
	Store    store.Store
	Driver   store.Store // without monitoring and encryption, and with the optional interfaces
	StoreID  func(context.Context) (string, error)
	Tenants  *Tenants // nil during Init
	Records  *record.Engine
	Events   *events.Log
	Purges   *purge.Register
	Caches   *appcache.Service
	Versions *proto.Clock
	Bus      Bus
	Agent    *agent.Sources // what the node reports to operators
	Problems *health.Problems
	Now      func() time.Time
	// OnStop registers a function to run after the listeners have closed, while the services still work. The functions
	// run in reverse order of registration.
	OnStop func(func())

	ScanStore store.Store      // for background scans: it decrypts, but is not monitored
	Cluster   *cluster.Cluster // has no members before Serve
	Paused    func() bool      // reports whether store access is suspended

	Timeline     *timeline.Timeline
	Applications *agent.Applications // the callers of the API

	// Servers may modify these until Start returns.
	Mux      *cluster.Mux
	Meta     *proto.NodeMeta
	Channels map[proto.Channel]cluster.ChannelHandler
	// MessagesLost becomes [cluster.Services.MessagesLost].
	MessagesLost func()

	slots           []func(*Tenant, *config.Config, *proto.Tenant) any
	onTenantRemoved []func(space string)
	onRaiseEpochs   []func(space string, epoch uint64)
	onReload        []func(*config.Config)
}

// OnReload registers a function that applies the live settings of a reloaded configuration. Call it before Start
// returns. For their first values, use config.Config.Current.
func (s *Parts) OnReload(f func(*config.Config)) {
	s.onReload = append(s.onReload, f)
}

// OnTenantRemoved registers a function that frees the memory of a removed tenant. Call it before Start returns.
func (s *Parts) OnTenantRemoved(f func(space string)) {
	s.onTenantRemoved = append(s.onTenantRemoved, f)
}

// OnRaiseEpochs registers a function that advances the epoch of a tenant's valid cache entries before old purges are
// compacted. Call it before Start returns.
func (s *Parts) OnRaiseEpochs(f func(space string, epoch uint64)) {
	s.onRaiseEpochs = append(s.onRaiseEpochs, f)
}

// Bus connects a node to its peers.
type Bus interface {
	cluster.Peers
	Publish(...proto.Notification)
	Confirm(context.Context, ...proto.Notification) (unconfirmed []string)
	// IncarnationExited reports whether an incarnation of a node has certainly exited.
	IncarnationExited(proto.Sender) bool
}

func (s *services) newParts(meta *proto.NodeMeta, onStop *closers) *Parts {
	return &Parts{
		Self: s.self, Problems: s.problems, Now: s.now, OnStop: onStop.pushFunc,
		Store: s.storage.data, Driver: s.storage.driver, ScanStore: s.storage.scans, Paused: s.storage.observed.Refuses,
		StoreID: func(ctx context.Context) (string, error) {
			id, err := identity.Ensure(ctx, s.storage.data, "")
			return string(id), err
		},
		Cluster: s.publisher.Cluster, Bus: s.publisher, Mux: new(cluster.Mux), Meta: meta, Channels: s.channels(),
		Records: s.records, Versions: s.records.Clock, Events: s.events, Purges: s.purges, Agent: new(agent.Sources),
		Caches: s.appCaches, Applications: new(agent.Applications),
		Timeline: timeline.New(timeline.Options{
			Self: s.self, Cluster: s.publisher.Cluster, Problems: s.problems, Now: s.now,
		}),
	}
}

// noServers is the Servers implementation for programs that do not import package server.
type noServers struct{}

func (noServers) Check(c *config.Config) (problems []error) {
	for _, l := range c.ClientListeners() {
		problems = append(problems, fmt.Errorf(`%s needs a server: import "klatch/server", `+
			"and set Servers to server.New(server.Options{})", c.Ref(l.Key)))
	}
	return problems
}

func (noServers) Schema() config.Schema                                    { return nil }
func (noServers) Bind(*Node, *config.Config, *Reloader, *zap.Logger) error { return nil }
func (noServers) Init(*Parts) error                                        { return nil }
func (noServers) Start() error                                             { return nil }
func (noServers) Serve(Membership) error                                   { return nil }
func (noServers) Address(string) string                                    { return "" }
func (noServers) Endpoint(netip.Addr) proto.APIEndpoint                    { return proto.APIEndpoint{} }
func (noServers) Shutdown(context.Context) error                           { return nil }
