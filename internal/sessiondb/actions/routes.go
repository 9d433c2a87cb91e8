package actions

import (
	"sync"

	"github.com/hashicorp/golang-lru/simplelru"
)

// This file learns what each route does with its sessions. A page may send six queries to POST /graphql at once, or
// keep a long poll open. Those change nothing, so turns would only slow them down.
//
// But an invalid form changes nothing either, and its next request may be a double click. If both clicks add one to the
// same number, not even the validation of their saves refuses one. So a route stops waiting for other routes after two
// requests, but for its own requests only after 16.

const (
	// maxRoutes limits the routes of all tenants and applications. One takes about 200 bytes.
	maxRoutes = 1 << 14
	// window is the count at which a route's counts are halved, so that they follow a changed application.
	window = 32
	// knownAfter is the number of requests after which a route's counts apply.
	knownAfter = 2
	// shapeKnownAfter is the same for a shape of paths, which thus needs at least four routes.
	shapeKnownAfter = 4 * knownAfter
	// quietAfter is the number of requests after which a route or a shape can be quiet.
	quietAfter = window / 2
)

// habits are the recent counts of one route.
type habits struct {
	// requests counts an action that holds a turn when that ends. Otherwise 20 slow uploads would make their route
	// quiet before the first has saved.
	requests int
	changes  int // saves of a real change
	resaves  int // those that followed another save of the same request
	lost     int // positive for some time after a lost race

	latest Attributes // what the latest request with a real change has changed
	recent Attributes // what all have changed since the counts were halved

	pattern string // the masked path that its first real change has named
}

// rarelyChanges reports whether under a quarter of the route's requests have changed their session.
func (h habits) rarelyChanges() bool { return h.requests >= knownAfter && 4*h.changes < h.requests }

// quiet reports whether the route has rarely changed its session for long enough to take no turns.
func (h habits) quiet() bool { return h.requests >= quietAfter && h.rarelyChanges() }

// oftenChanges reports whether the next request may well change its session, even if the last has not. The second of a
// double click often changes nothing, and so does an invalid form.
func (h habits) oftenChanges() bool { return h.changes > 0 && !h.quiet() }

// maySaveAgain reports whether an action should keep its turn after a save that is not its last.
func (h habits) maySaveAgain() bool { return h.requests < knownAfter || h.resaves > 0 }

func (h *habits) addRequest() { h.requests++ }

// addChange counts a real change, unless the route's previous change was of other attributes. Six widgets may each
// save their own attribute through one route, and in Java, none of them needs to wait.
func (h *habits) addChange(changed Attributes, again bool) {
	if again || h.latest == 0 || h.latest&changed != 0 {
		h.changes++
	}
	if again {
		h.resaves++
		changed |= h.latest
	}
	h.latest = changed
	h.recent |= changed
}

// addLostRace makes the route take turns for a while, because a visitor who has clicked twice may do so again.
func (h *habits) addLostRace() {
	h.changes = max(h.changes, (h.requests+1)/2)
	h.lost = 4
}

// uses returns the attributes over which the route may conflict. A route that has lost a race may have read any.
func (h habits) uses() Attributes {
	if h.lost > 0 {
		return WholeSession
	}
	return h.recent
}

// routes has the habits of the routes that this node has served. It is safe for concurrent use.
type routes struct {
	mu  sync.Mutex
	lru *simplelru.LRU // a *habits for each route and each shape
}

func newLRU(size int) *simplelru.LRU {
	lru, _ := simplelru.NewLRU(size, nil) // fails only if size is not positive
	return lru
}

// of returns the habits of an action's route. A new route has those of the other new routes of its shape. If they are
// quiet, it stays so until it changes a session.
func (r *routes) of(a *Action) habits {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.entry(a.route)
	known := own.requests >= knownAfter
	if own.requests >= quietAfter || (known && own.changes > 0) {
		return *own
	}
	if shape := r.shapeOf(a); shape != nil && (!known || shape.quiet()) {
		return *shape
	}
	return *own
}

// shapeOf returns the habits of the paths like an action's, or nil if too few are known. The caller holds r.mu.
func (r *routes) shapeOf(a *Action) *habits {
	if a.inner != 0 {
		if inner := r.entry(a.inner); inner.requests >= shapeKnownAfter {
			return inner
		}
	}
	if a.siblings == 0 {
		return nil
	}
	// /api/pay must not lose its first turns to a few queries below /api.
	siblings := r.entry(a.siblings)
	if siblings.quiet() || (siblings.requests >= shapeKnownAfter && !siblings.rarelyChanges()) {
		return siblings
	}
	return nil
}

// update applies count to the habits of an action's route, and returns the result.
func (r *routes) update(a *Action, count func(*habits)) habits {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.entry(a.route)
	for _, shape := range []uint64{a.inner, a.siblings} {
		if own.requests < knownAfter && shape != 0 {
			r.entry(shape).apply(count)
		}
	}
	own.apply(count)
	return *own
}

func (h *habits) apply(count func(*habits)) {
	count(h)
	if max(h.requests, h.changes) >= window {
		h.requests /= 2
		h.changes /= 2
		h.resaves /= 2
		h.lost /= 2
		h.recent = h.latest
	}
}

// entry returns the habits under a key, and adds them if there are none. The caller holds r.mu.
func (r *routes) entry(key uint64) *habits {
	if known, ok := r.lru.Get(key); ok {
		return known.(*habits)
	}
	h := new(habits)
	r.lru.Add(key, h)
	return h
}
