package trust

import (
	"context"
	"strings"
	"time"

	"klatch/cluster"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

const (
	// verifyTimeout bounds one attempt, which consists of a lookup on each node.
	verifyTimeout = 3 * time.Second
	// maxLookups limits concurrent lookups. One that fails keeps its slot for missPenalty, which bounds the store reads
	// that invented members can cause.
	maxLookups  = 4
	missPenalty = 100 * time.Millisecond
	// reportAfter is how long a member is refused before that is a problem. After a rollback or a restore, a node
	// registers again within three seconds.
	reportAfter = 5 * time.Second
	// forgetAfter is how long a gate remembers an incarnation that is not a member.
	forgetAfter = time.Minute
)

// introduction says that From has found To in its store.
type introduction struct{ From, To proto.Sender }

// introduceMethod returns whether the callee finds the caller in its store, too.
var introduceMethod = cluster.Method[introduction, bool]{Name: "trust.introduce", AnyMember: true}

// Register adds the gate's RPC handler to mux.
func (g *Gate) Register(mux *cluster.Mux) { cluster.Handle(mux, introduceMethod, g.serveIntroduction) }

func (g *Gate) serveIntroduction(ctx context.Context, in introduction) (bool, error) {
	if in.To != g.opts.Self { // for another node with this name
		return false, errUnregistered
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	found, err := g.lookUp(ctx, in.From)
	if found {
		g.release(g.track(in.From, true), true)
	}
	return found, err
}

func (g *Gate) lookUp(ctx context.Context, sender proto.Sender) (bool, error) {
	select {
	case g.lookups <- struct{}{}:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	found, err := g.opts.Registered(ctx, sender)
	if found {
		<-g.lookups
	} else {
		time.AfterFunc(missPenalty, func() { <-g.lookups })
	}
	return found, err
}

// verifySoon returns a channel that is closed after an attempt to verify p. An attempt in flight does not count,
// because it may have read the store before p registered.
func (g *Gate) verifySoon(p *peer) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isTrusted() {
		return p.trusted
	}
	if p.next == nil {
		p.next = make(chan struct{})
	}
	if !p.verifying {
		p.verifying = g.tasks.Go(func() { g.verifyWhileWanted(p) })
	}
	return p.next
}

func (g *Gate) verifyWhileWanted(p *peer) {
	for {
		p.mu.Lock()
		done := p.next
		p.next = nil
		p.verifying = done != nil && g.life.Err() == nil
		wanted := p.verifying
		p.mu.Unlock()
		if !wanted {
			return
		}
		if !p.isTrusted() {
			g.verify(p)
		}
		close(done)
	}
}

// verify makes one attempt to decide whether p shares the store.
func (g *Gate) verify(p *peer) {
	ctx, cancel := context.WithTimeout(g.life, verifyTimeout)
	defer cancel()
	// A node registers before it becomes ready, so the states must be read first.
	ready := g.stateOf(p.Sender) == proto.Ready && g.stateOf(g.opts.Self) == proto.Ready
	shared, err := g.lookUp(ctx, p.Sender)
	if shared {
		shared, err = cluster.Call(ctx, g.opts.Peers, p.Node, introduceMethod, introduction{g.opts.Self, p.Sender})
		if err != nil && g.stateOf(p.Sender) == 0 && !p.isRefused() {
			// The peer is registered here, but cannot be asked. It is a short-lived program that has written and left,
			// or the link to it has never worked and its notifications are relayed.
			g.release(p, false)
		}
	}
	switch {
	case shared:
		g.release(p, true)
	case err == nil && ready:
		p.refused.CompareAndSwap(nil, new(time.Now()))
	}
}

// stateOf returns the state of a live member, or zero.
func (g *Gate) stateOf(sender proto.Sender) proto.NodeState {
	for _, m := range g.opts.Peers.Members() {
		if m.Alive && senderOf(m) == sender {
			return m.Meta.State
		}
	}
	return 0
}

func senderOf(m cluster.Member) proto.Sender {
	return proto.Sender{Node: m.Name, Incarnation: m.Incarnation}
}

// Review tries again to verify the members that are not trusted, and reports those that stay unregistered. Call it when
// this node has registered, and then every second while the store is available.
func (g *Gate) Review() {
	var refused []string
	for _, m := range g.opts.Peers.Members() {
		if m.Self {
			continue
		}
		p := g.track(senderOf(m), true) // also a failed member, which may return during a store outage
		if !m.Alive {
			continue
		}
		g.verifySoon(p)
		if p.isRefused() && time.Since(*p.refused.Load()) >= reportAfter {
			refused = append(refused, m.Name+" at "+m.Address)
		}
	}
	g.opts.Problems.SetIf(len(refused) > 0, health.PeerUnregistered,
		"this node is not registered in the same store as %s, so they share no cached data or events. "+
			"If a node runs on a clone of the database, stop it, and delete the cluster secret from the clone",
		strings.Join(refused, ", "))
	for _, p := range g.forget() {
		p.mu.Lock()
		g.discard(p)
		p.mu.Unlock()
	}
}

// forget removes and returns the incarnations that have not been members for forgetAfter.
func (g *Gate) forget() (gone []*peer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for sender, p := range g.peers {
		if time.Since(p.lastSeen) > forgetAfter {
			delete(g.peers, sender)
			gone = append(gone, p)
		}
	}
	return gone
}
