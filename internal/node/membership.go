package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/membership/roll"
	"klatch/internal/membership/trust"
	"klatch/internal/node/agent"
	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// membership makes a node part of its cluster.
type membership struct {
	socket  *cluster.Socket // nil without a gossip address, or if config.Transport replaces it
	secrets []secret.Secret // those at the start; keys has the current ones
	keeper  keyring.Keeper  // persists the secrets; nil if they are ephemeral

	// Set by createCluster.
	cluster *cluster.Cluster
	keys    *keyring.Rotation
	created atomic.Bool // for the embedded store, which runs earlier

	// Set by join.
	gate     *trust.Gate
	roster   *identity.Roster
	roll     *roll.Roll
	liveness *liveness.Monitor
	clocks   *liveness.Clocks

	// relayed has the relayed members that were still renewing their registrations at the last read of the store.
	relayed atomic.Pointer[[]string]
}

func (n *Node) loadSecrets(ctx context.Context) (err error) {
	n.secrets, n.keeper, err = loadSecrets(ctx, n.config, n.logger)
	return err
}

// createCluster obtains the cluster secret and creates the cluster, unless another node has this node's name.
func (n *Node) createCluster(ctx context.Context) (err error) {
	n.discovery = newDiscovery(n.config, n.storage, n.logger)
	if n.config.SecretInStore() {
		n.keeper = n.discovery.stored
		n.secrets = n.discovery.firstSecrets(ctx, n.secrets)
	}
	n.cluster, err = cluster.New(cluster.Options{
		Name:          n.self.Node,
		Incarnation:   n.self.Incarnation,
		Label:         n.config.Cluster,
		Socket:        n.socket,
		Transport:     n.config.Transport,
		Seeds:         n.config.Join,
		SeedsStarting: n.problems.Has(health.Bootstrapping),
		Keys:          secret.GossipKeys(n.secrets),
		Now:           n.now,
		Logger:        n.logger.Named("cluster"),
	})
	if err != nil {
		return blameSettings(err)
	}
	n.onStop.resources.pushCloser(n.cluster.Close)
	n.keys = keyring.New(keyring.Options{
		Secrets: n.secrets, Ring: n.cluster, Peers: n.cluster, Keeper: n.keeper, Restarting: n.storage.restarting,
	})
	n.created.Store(true)
	return n.claimName(ctx)
}

// blameSettings marks an error of package cluster as config.ErrInvalid, if a setting is its cause.
func blameSettings(err error) error {
	if errors.Is(err, cluster.ErrInvalid) {
		return config.Invalid(err)
	}
	return err
}

// claimName returns an error if another live node has this node's name. It probes the address in that node's record. A
// crashed process does not respond, so it can be restarted immediately.
func (n *Node) claimName(ctx context.Context) error {
	if n.config.Gossip == "" {
		return nil
	}
	other, err := liveness.Find(ctx, n.storage.driver, n.storage.keys.get, n.config.Name)
	if err == nil && n.cluster.IncarnationRunning(ctx, other.Address, other.Incarnation) {
		return n.nameTaken(other)
	}
	return nil
}

// ErrNameTaken stops a node whose name belongs to another live node.
var ErrNameTaken = errors.New(health.NameTaken.Name)

func (n *Node) nameTaken(other proto.NodeRecord) error {
	return fmt.Errorf("%w: the live node at %s is also named %s: start this node with another %s, "+
		"or stop the other one first",
		ErrNameTaken, other.Address, n.config.Name, n.config.Ref("name"))
}

// join connects the services to the peers, and registers the node in the store.
func (n *Node) join(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	n.gate = trust.New(trust.Options{
		Self: n.self, Peers: n.cluster, Registered: n.storage.isRegistered, Problems: n.problems,
		Apply: n.services.apply, RereadPurges: n.purges.Reread, EventsLost: n.events.RaiseBarrier,
	})
	n.onStop.resources.pushFunc(n.gate.Close)
	n.agent = agent.New(agent.Options{
		Node: n, Cluster: n.cluster, Store: n.storage.observed, Records: n.records, GoCaches: n.caches,
		Traffic: n.tenants.traffic, Problems: n.problems, Sources: *n.parts.Agent, Now: n.now,
		Applications: n.parts.Applications, LogLevel: n.config.LiveLogLevel, Sessions: n.sessions,
		Relayed: n.relayedPeers, ApplicationCaches: n.appCaches,
	})
	n.roll = roll.New(roll.Options{
		Name: n.config.Name, Store: n.storage.driver, Cluster: n.cluster, Paused: n.storage.observed.Refuses,
		Logger: n.logger,
	})
	n.registerHandlers(n.parts.Mux)
	err := n.cluster.Start(cluster.Services{
		Handler:      receiver{n.gate, n.services},
		Meta:         *n.parts.Meta,
		Recent:       n.events.Cursors,
		Mux:          n.parts.Mux,
		Gate:         n.gate,
		Channels:     n.parts.Channels,
		MessagesLost: n.parts.MessagesLost,
		Removed:      n.roll.Remove,
		PeerKey:      n.storage.peerKey,
	})
	if err != nil {
		return blameSettings(err)
	}
	n.records.Start(n.cluster)
	n.startLiveness()
	n.onStop.membership.push(n.leave)
	n.discovery.awaitRegistration(ctx, n.liveness.Ready())
	return nil
}

// registerHandlers lets each component register its RPC handlers.
func (n *Node) registerHandlers(mux *cluster.Mux) {
	n.gate.Register(mux)
	n.keys.Register(mux)
	n.records.Register(mux)
	n.purges.Register(mux)
	n.caches.Register(mux)
	n.appCaches.Register(mux)
	n.sessions.Turns.Register(mux)
	n.agent.Register(mux)
	n.parts.Timeline.Register(mux)
	n.settings.Register(mux)
	cluster.Handle(mux, hotKeysMethod, n.warmer().serveHotKeys)
	cluster.Handle(mux, journalMethod, n.serveJournal)
	cluster.Handle(mux, storeReportMethod, n.storeReport)
}

// startLiveness registers this node in the store and starts polling the other nodes' records.
func (n *Node) startLiveness() {
	n.roster = &identity.Roster{Name: n.config.Name, Seeds: n.config.Join, Cluster: n.cluster, Logger: n.logger}
	others := reachability{
		config: n.config, cluster: n.cluster, keeper: n.keeper, problems: n.problems, relayed: &n.relayed,
	}
	n.clocks = liveness.NewClocks(n.skew, n.cluster.ClockOffsets)
	n.liveness = liveness.Start(liveness.Options{
		Store:       n.storage.driver,
		Rounds:      n.storage.rounds,
		Self:        n.self,
		Address:     n.cluster.Address(),
		PublicKey:   n.cluster.PublicKey(),
		API:         n.apiEndpoint(),
		Caching:     n.caching(),
		Keys:        n.storage.keys.get,
		Incarnation: n.cluster.Incarnation,
		Report:      n.cluster.SetRegisteredNodes,
		Missed:      n.cluster.ReportMissedNode,
		Down:        func(at time.Time) { n.cluster.StoreDown(at, n.storage.voters()) },
		Unreachable: others.seek,
		Listed:      n.reviewMembers,
		Pruned:      n.withdrawKeys,
		Full:        n.records.NodeFailed, // repeats the staleness barrier
		Paused:      n.storage.observed.Refuses,
		Unsettled:   n.records.HasUnsettled,
		Taken:       func(by proto.NodeRecord) { n.fail(n.nameTaken(by)) },
		Clocks:      n.clocks,
		Now:         n.now,
		Logger:      n.logger.Named("liveness"),
	})
	n.storage.liveness.Store(n.liveness)
	n.onStop.resources.pushFunc(n.liveness.Close)
}

// reviewMembers compares the members with the store, after each read of its index of nodes.
func (n *Node) reviewMembers(names []string, unreachable []liveness.Node) {
	n.roster.Update(names, unreachable)
	n.roll.Review(unreachable)
	n.gate.Review()
}

// leaveTimeout bounds the leave announcement. It starts after the listeners have closed, so slow requests cannot
// consume it. Peers that miss the announcement treat the node as failed.
const leaveTimeout = 5 * time.Second

// leaveTogether is how long a node waits for peers that are leaving concurrently, which may need its share of the
// embedded store to flush their last writes.
const leaveTogether = 2 * time.Second

func (n *Node) isLeaving(node string) bool {
	return slices.ContainsFunc(n.cluster.Members(), func(m cluster.Member) bool {
		return m.Name == node && !m.Self && m.Alive && m.Meta.State == proto.Draining
	})
}

// leave announces the node's departure. It updates the store first, while the node is still reachable by gossip.
func (n *Node) leave(ctx context.Context) error {
	if err := n.roll.Leave(ctx); err != nil {
		n.logger.Warn("the other nodes will report this one as failed; if it will not return, "+
			"run klatch members remove "+n.config.Name, zap.Error(err))
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	err := n.deregister(ctx)
	if err := n.cluster.Leave(ctx); err != nil {
		n.logger.Info("left the cluster without acknowledgement from all members", zap.Error(err))
	}
	return err
}

// withdrawKeys deletes the list of keys of a node that is gone, or each run of a program with a random name would leave
// a record. A node that returns announces its keys again.
func (n *Node) withdrawKeys(ctx context.Context, node string) {
	_ = keyregistry.Withdraw(ctx, n.storage.driver, node) // a leftover is harmless
}

// deregister removes the node's records from the store.
func (n *Node) deregister(ctx context.Context) error {
	// Voters that are leaving too wait only for Leave, and then take the embedded store with them.
	storeStays := !slices.ContainsFunc(n.storage.voters(), n.isLeaving)
	err := n.liveness.Leave(ctx)
	if err == nil && storeStays {
		n.withdrawKeys(ctx, n.config.Name)
	}
	if !n.config.Peered() {
		return err
	}
	if err != nil { // the peers exited first and took the store with them
		n.logger.Warn("could not deregister the node from the store", zap.Error(err))
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTogether)
	defer cancel()
	n.liveness.AwaitLeaving(ctx, n.isLeaving)
	return nil
}
