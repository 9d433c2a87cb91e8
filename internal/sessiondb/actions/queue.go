package actions

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/simplelru"

	"klatch/cluster"
	"klatch/proto"
)

// This file has the turns of the sessions that this node owns.
//
// A holder keeps others waiting only for a limited time. It may be a long poll, or its server may have crashed. So a
// session can have several holders, and an action starts once none of them blocks it.

const (
	// MaxWait is how long an action waits for its turn, and how long a holder blocks an action that probably changes
	// the same attributes. A payment of five seconds fits.
	MaxWait = 8 * time.Second
	// shortHold is how long a holder blocks other routes if its own may be a long poll.
	shortHold = 2 * time.Second

	// maxWaiters limits the actions that wait for one session, and maxHolders those that hold its turn.
	maxWaiters, maxHolders = 32, 64
	// maxAllWaiters keeps the waiters from taking all of the node's long calls; see [cluster.Detach].
	maxAllWaiters = 1024
	// maxQueues limits the sessions whose turn is taken. One takes about 250 bytes.
	maxQueues = 1 << 15
	// maxFutile limits queues.futile, and futileAfter is the count at which an action no longer waits.
	maxFutile, futileAfter = 1024, 2
	// recentSlots is the size of queues.recent.
	recentSlots = 1024
)

// entrant is an action that requests a turn.
type entrant struct {
	Session, ID, Route uint64
	Uses               Attributes // see habits.uses; zero if that is unknown
	RarelyChanges      bool       // see habits.rarelyChanges
	Wait               bool
}

// grant is the reply to an entrant.
type grant struct {
	Held    bool
	Busy    bool          // the turn is taken, and the entrant may repeat its call with Wait
	Version proto.Version // of a recent save that the action must see, if any
}

// notice reports that a holder has saved, has lost a race, or has ended.
type notice struct {
	Session, ID, Route uint64
	Version            proto.Version // of its save, if that had a real change
	Lost               bool
	Ends               bool
	OftenChanges       bool // see habits.oftenChanges
}

type holder struct {
	entrant
	since   time.Time
	changed bool
}

type waiter struct {
	entrant
	since     time.Time
	unchanged int           // holders of its route that have changed nothing, in a row
	woken     chan struct{} // closed when it leaves the queue, usually as a holder
}

// queue has the actions of one session.
type queue struct {
	holders []holder
	waiters []*waiter   // in the order of arrival
	timer   *time.Timer // admits the next waiter when a holder's time is up
}

// pairing says who waits for whom.
type pairing struct {
	holder, waiter uint64 // routes
	limit          time.Duration
}

// pairingOf returns how long h blocks w. Two requests of one route get the longer time even if the route is unknown,
// as after a restart, because they are probably a double click. Two routes do not wait for each other if they use
// different attributes, or if one rarely changes its session.
func pairingOf(h, w entrant) pairing {
	p := pairing{holder: h.Route, waiter: w.Route}
	switch {
	case h.Route == w.Route:
		p.limit = MaxWait
	case h.RarelyChanges || w.RarelyChanges:
	case h.Uses&cmp.Or(w.Uses, WholeSession) != 0:
		p.limit = MaxWait
	case h.Uses == 0:
		p.limit = shortHold
	}
	return p
}

// overruns counts the holders in a row that have kept a pairing's waiter for their whole time.
type overruns struct {
	count  int
	latest uint64 // the ID of the last one
}

// recent is what is left of a session's latest notices.
type recent struct {
	session uint64
	// version is for an action that has loaded the session just before a holder's save, and arrives just after its end.
	version proto.Version
	// ended is the ID of a holder. Its request for the turn may still arrive, if this node was paused.
	ended uint64
}

// queues is safe for concurrent use.
type queues struct {
	stopped chan struct{} // closed by stop

	mu        sync.Mutex
	bySession map[uint64]*queue
	waiting   int // in all queues
	swept     time.Time
	// futile has the overruns of each pairing. A POST that calls its own server with the visitor's cookie
	// never ends while that call waits, and a long poll rarely does.
	futile *simplelru.LRU
	recent [recentSlots]recent // by the session's hash; a collision can cost a refused save
}

func newQueues() *queues {
	return &queues{stopped: make(chan struct{}), bySession: map[uint64]*queue{}, futile: newLRU(maxFutile)}
}

// take gives e the turn if it is free, or waits for it if e.Wait is set.
func (all *queues) take(ctx context.Context, e entrant) (grant, error) {
	g, w := all.enter(e)
	if w == nil {
		return g, nil
	}
	if cluster.Detach(ctx) == nil {
		timeout := time.NewTimer(MaxWait)
		defer timeout.Stop()
		select {
		case <-w.woken:
		case <-timeout.C:
		case <-all.stopped:
		case <-ctx.Done():
		}
	}
	return all.leave(w), nil
}

// enter returns either the reply to e, or its place in the queue.
func (all *queues) enter(e entrant) (grant, *waiter) {
	now := time.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	all.sweep(now)
	last := all.recentOf(e.Session)
	g := grant{Version: last.version}
	q := all.bySession[e.Session]
	if last.ended == e.ID || (q == nil && len(all.bySession) >= maxQueues) {
		return g, nil
	}
	if q == nil {
		q = new(queue)
		all.bySession[e.Session] = q
	}
	all.admit(q, now)
	switch {
	case !all.blockedUntil(q, e).After(now):
		g.Held = q.hold(e, now)
	case len(q.waiters) >= maxWaiters || all.waiting >= maxAllWaiters:
	case !e.Wait:
		g.Busy = true
	default:
		w := &waiter{entrant: e, since: now, woken: make(chan struct{})}
		q.waiters = append(q.waiters, w)
		all.waiting++
		all.admit(q, now) // sets the timer
		return g, w
	}
	return g, nil
}

// leave ends a wait, and returns its result.
func (all *queues) leave(w *waiter) grant {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.waiting--
	g := grant{Version: all.recentOf(w.Session).version}
	if q := all.bySession[w.Session]; q != nil {
		all.admit(q, time.Now()) // the holder's time may be up at the same moment
		q.waiters = slices.DeleteFunc(q.waiters, func(other *waiter) bool { return other == w })
		g.Held = q.indexOf(w.ID) >= 0
	}
	return g
}

// note applies a holder's notice.
func (all *queues) note(_ context.Context, n notice) (struct{}, error) {
	now := time.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	last := all.recentOf(n.Session)
	last.version = max(last.version, n.Version)
	if n.Ends {
		last.ended = n.ID
	}
	all.recent[n.Session%recentSlots] = last
	if n.Lost {
		all.forgetFutile(n.Route)
	}

	q := all.bySession[n.Session]
	if q == nil {
		return struct{}{}, nil
	}
	if i := q.indexOf(n.ID); i >= 0 {
		q.holders[i].changed = q.holders[i].changed || n.Version != 0
		if n.Ends {
			all.end(q, i, n.OftenChanges, now)
		}
	}
	if n.Ends {
		q.dismiss(n.ID)
	}
	if len(q.holders) == 0 && len(q.waiters) == 0 {
		delete(all.bySession, n.Session)
	}
	return struct{}{}, nil
}

// end removes the holder at index i. If it has changed nothing, the waiters of its route probably will not either, so
// they go on together. On a route that often changes sessions, that takes two such holders. One upload of 20 may be
// invalid, but a visitor may also have skewed the counts of a route of queries.
func (all *queues) end(q *queue, i int, oftenChanges bool, now time.Time) {
	h := q.holders[i]
	q.holders = slices.Delete(q.holders, i, i+1)
	q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
		all.futile.Remove(pairingOf(h.entrant, w.entrant)) // this wait was of use
		switch {
		case w.Route != h.Route:
			return false
		case h.changed:
			w.unchanged = 0
			return false
		}
		w.unchanged++
		together := !oftenChanges || w.unchanged > 1
		if together {
			q.start(w, now)
		}
		return together
	})
	all.admit(q, now)
}

// admit starts the waiters that no holder blocks, removes the holders whose time is up, and sets the timer.
func (all *queues) admit(q *queue, now time.Time) {
	var next time.Time
	q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
		until := all.blockedUntil(q, w.entrant)
		if until.After(now) {
			if next.IsZero() || until.Before(next) {
				next = until
			}
			return false
		}
		all.countOverruns(q, w, now)
		q.start(w, now)
		return true
	})
	q.holders = slices.DeleteFunc(q.holders, func(h holder) bool { return h.isOver(now) })
	if q.timer != nil {
		q.timer.Stop()
	}
	if !next.IsZero() {
		q.timer = time.AfterFunc(next.Sub(now), func() {
			all.mu.Lock()
			defer all.mu.Unlock()
			all.admit(q, time.Now())
		})
	}
}

// blockedUntil returns the time at which no holder will block e any more.
func (all *queues) blockedUntil(q *queue, e entrant) (until time.Time) {
	if q.indexOf(e.ID) >= 0 { // a client has repeated its call
		return until
	}
	for _, h := range q.holders {
		p := pairingOf(h.entrant, e)
		if end := h.since.Add(p.limit); end.After(until) && all.overrunsOf(p).count < futileAfter {
			until = end
		}
	}
	return until
}

// countOverruns notes the holders that have blocked w in vain.
func (all *queues) countOverruns(q *queue, w *waiter, now time.Time) {
	for _, h := range q.holders {
		p := pairingOf(h.entrant, w.entrant)
		known := all.overrunsOf(p)
		end := h.since.Add(p.limit)
		blocked := p.limit > 0 && end.After(w.since) && !end.After(now)
		if blocked && known.latest != h.ID {
			all.futile.Add(p, overruns{known.count + 1, h.ID})
		}
	}
}

func (all *queues) overrunsOf(p pairing) overruns {
	value, _ := all.futile.Get(p)
	known, _ := value.(overruns)
	return known
}

// forgetFutile makes a route's actions wait and block again, because one of them has lost a race.
func (all *queues) forgetFutile(route uint64) {
	for _, key := range all.futile.Keys() {
		if p := key.(pairing); p.holder == route || p.waiter == route {
			all.futile.Remove(p)
		}
	}
}

func (all *queues) recentOf(session uint64) recent {
	if last := all.recent[session%recentSlots]; last.session == session {
		return last
	}
	return recent{session: session}
}

// sweep removes the queues of holders that have never ended, at most once in MaxWait.
func (all *queues) sweep(now time.Time) {
	if now.Sub(all.swept) < MaxWait {
		return
	}
	all.swept = now
	maps.DeleteFunc(all.bySession, func(_ uint64, q *queue) bool {
		return len(q.waiters) == 0 && !slices.ContainsFunc(q.holders, func(h holder) bool { return !h.isOver(now) })
	})
}

func (h holder) isOver(now time.Time) bool { return now.Sub(h.since) >= MaxWait }

func (q *queue) indexOf(id uint64) int {
	return slices.IndexFunc(q.holders, func(h holder) bool { return h.ID == id })
}

// hold makes e a holder, unless there are too many.
func (q *queue) hold(e entrant, now time.Time) bool {
	if q.indexOf(e.ID) >= 0 {
		return true
	}
	if len(q.holders) >= maxHolders {
		return false
	}
	q.holders = append(q.holders, holder{entrant: e, since: now})
	return true
}

// start ends the wait of w. The caller removes w from the waiters.
func (q *queue) start(w *waiter, now time.Time) {
	q.hold(w.entrant, now)
	close(w.woken)
}

// dismiss ends the wait of an action that no longer wants the turn.
func (q *queue) dismiss(id uint64) {
	q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
		if w.ID == id {
			close(w.woken)
		}
		return w.ID == id
	})
}
