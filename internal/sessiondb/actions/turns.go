package actions

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/concurrency/task"
	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

const (
	// ackTimeout is how long an owner has to reply, or to report that the action waits.
	ackTimeout = 100 * time.Millisecond
	// maxOwners limits the nodes from which an action requests its turn.
	maxOwners = 2
	// maxNotices limits the notices in flight to other nodes, and noticeTimeout the time of each. If one is lost, the
	// turn ends when its time is up.
	maxNotices, noticeTimeout = 1024, 2 * time.Second
)

var (
	takeMethod = cluster.Method[entrant, grant]{Name: "turn.take", AckTimeout: ackTimeout}
	noteMethod = cluster.Method[notice, struct{}]{Name: "turn.note"}
)

// Options configure [Turns]. Without Peers, this node owns all turns.
type Options struct {
	Node  string
	Peers cluster.Peers
	// IDOf returns the ID by which clients know a member. It is required with Peers.
	IDOf func(member string) string
}

// Turns serves the actions of all tenants on one node. It is safe for concurrent use.
type Turns struct {
	opts     Options
	routes   routes
	queues   *queues
	roster   atomic.Pointer[roster]
	stopping sync.Once
	tasks    task.Group
	notices  chan struct{} // semaphore; see maxNotices
}

// NewTurns returns a node's Turns. The caller must close it.
func NewTurns(opts Options) *Turns {
	return &Turns{
		opts: opts, routes: routes{lru: newLRU(maxRoutes)}, queues: newQueues(),
		notices: make(chan struct{}, maxNotices),
	}
}

// Register adds the RPC handlers of t to mux.
func (t *Turns) Register(mux *cluster.Mux) {
	cluster.Handle(mux, takeMethod, t.queues.take)
	cluster.Handle(mux, noteMethod, t.queues.note)
}

// StopWaiting ends all current and future waits for the turns that this node owns.
func (t *Turns) StopWaiting() { t.stopping.Do(func() { close(t.queues.stopped) }) }

// Close ends the waits, and waits for the notices in flight.
func (t *Turns) Close() {
	t.StopWaiting()
	t.tasks.Close()
}

// Taken is the result of [Turns.Take].
type Taken struct {
	// Busy means that another action holds the turn. Take can be called again, to wait.
	Busy bool
	// Version is that of a recent save, or zero. If the action has loaded an older one, it must load again.
	Version proto.Version
}

// Take requests the turn of an action that has loaded its session, and sets a.Owner if it gets it. If wait is set, Take
// waits for up to MaxWait. An action that does not get the turn goes on without it.
func (t *Turns) Take(ctx context.Context, a *Action, affinity Affinity, wait bool) Taken {
	known := t.routes.of(a)
	var g grant
	if wait || !known.quiet() {
		g = t.request(ctx, a, affinity, entrant{
			Session: a.session, ID: a.id, Route: a.route,
			Uses: known.uses(), RarelyChanges: known.rarelyChanges(), Wait: wait,
		})
	}
	if ctx.Err() != nil { // a client would not learn that it has to return the turn
		t.notify(a, notice{Ends: true, OftenChanges: true})
	} else if a.Owner == "" && !g.Busy {
		t.routes.update(a, (*habits).addRequest)
	}
	return Taken{Busy: g.Busy, Version: g.Version}
}

// request sends e to the first owner that replies. Clients also move on to the next node when theirs has failed.
func (t *Turns) request(ctx context.Context, a *Action, affinity Affinity, e entrant) grant {
	owners := t.owners(affinity)
	began := time.Now()
	for _, owner := range owners[:min(len(owners), maxOwners)] {
		a.Owner = owner
		g, err := t.takeAt(ctx, owner, e)
		if err == nil {
			if !g.Held {
				a.Owner = ""
			}
			return g
		}
		t.notify(a, notice{Ends: true, OftenChanges: true}) // the owner may be slow, and still grant the turn
		if ctx.Err() != nil || time.Since(began) > shortHold {
			break
		}
	}
	return grant{}
}

func (t *Turns) takeAt(ctx context.Context, owner string, e entrant) (grant, error) {
	if owner == t.opts.Node {
		return t.queues.take(ctx, e)
	}
	ctx, cancel := context.WithTimeout(ctx, MaxWait+time.Second)
	defer cancel()
	return cluster.Call(ctx, t.opts.Peers, owner, takeMethod, e)
}

// Change describes an action's save of a real change.
type Change struct {
	Route      races.Route // as the framework names it
	Attributes Attributes
	Version    proto.Version
	Again      bool // the request has saved before
	Last       bool // it will not save again
}

// Changed counts a change, and ends the action's turn, unless the action will probably save again. A handler that
// saves explicitly often goes on with something slow, for which the next action need not wait.
func (t *Turns) Changed(a *Action, c Change) {
	known := t.routes.update(a, func(h *habits) {
		h.addChange(c.Attributes, c.Again)
		if h.pattern == "" {
			h.pattern = races.MaskRoute(c.Route).Path
		}
	})
	if c.Last || !known.maySaveAgain() {
		t.end(a, c.Version)
	} else {
		t.notify(a, notice{Version: c.Version})
	}
}

// RouteOf returns an action's route as an operator may see it. A word in the path may be a secret, such as a coupon. So
// until a save has named the framework's pattern, the result has only the first segment.
func (t *Turns) RouteOf(a *Action) races.Route {
	route := a.shown
	route.Method = strings.Clone(route.Method) // it may be part of a long header
	if pattern := t.routes.of(a).pattern; pattern != "" {
		route.Path = pattern
	} else if first, _, isDeeper := strings.Cut(strings.TrimPrefix(route.Path, "/"), "/"); isDeeper {
		route.Path = "/" + first + "/*"
	}
	return route
}

// Lost notes that an action's save has come second in a race that a turn could have prevented.
func (t *Turns) Lost(a *Action) {
	t.routes.update(a, (*habits).addLostRace)
	t.notify(a, notice{Lost: true})
}

// Return ends an action's turn, if it holds one. It does not wait for the owner.
func (t *Turns) Return(a *Action) { t.end(a, 0) }

func (t *Turns) end(a *Action, saved proto.Version) {
	if a.Owner != "" {
		known := t.routes.update(a, (*habits).addRequest)
		t.notify(a, notice{Version: saved, Ends: true, OftenChanges: known.oftenChanges()})
	}
}

// notify sends a notice to the owner of an action's turn, if it holds one.
//
// It waits for the owner unless the notice ends the turn. If the end overtook the notice of a save, the owner would let
// all waiters go on together, as after a query.
func (t *Turns) notify(a *Action, n notice) {
	owner := a.Owner
	if n.Ends {
		a.Owner = ""
	}
	n.Session, n.ID, n.Route = a.session, a.id, a.route
	send := func(ctx context.Context) {
		_, _ = cluster.Call(ctx, t.opts.Peers, owner, noteMethod, n) // see maxNotices
	}
	switch {
	case owner == t.opts.Node:
		_, _ = t.queues.note(context.Background(), n) // never fails
	case owner == "" || t.opts.Peers == nil:
	case n.Ends:
		t.tasks.Try(t.notices, noticeTimeout, send)
	default:
		ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
		defer cancel()
		send(ctx)
	}
}
