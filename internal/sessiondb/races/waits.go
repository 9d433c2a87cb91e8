package races

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// The limits of a [WaitLog]. The route or tenant that has been idle the longest is forgotten first.
const maxWaitingRoutes, maxWaitingTenants = 100, 500

// Waits are numbers of actions that have waited for their session's turn.
type Waits struct {
	Granted uint64 `json:"granted"`
	GaveUp  uint64 `json:"gaveUp"` // they have gone on without the turn
	// Seconds is the sum of all waits.
	Seconds float64 `json:"seconds"`
}

// Total returns the number of all waits.
func (w Waits) Total() uint64 { return w.Granted + w.GaveUp }

// Mean returns the time that one action has waited.
func (w Waits) Mean() time.Duration {
	return time.Duration(w.Seconds / float64(max(w.Total(), 1)) * float64(time.Second)).Round(time.Millisecond)
}

// Pair identifies the routes of a wait. They get their names later, because a framework names a route when its request
// ends.
type Pair struct{ Waiter, Holder uint64 }

// Waiting has the waits of one route for another.
type Waiting struct {
	Route
	Holder Route `json:"holder"`
	Waits
	Last time.Time `json:"last"`
}

// merge adds the waits of the same route on another node, or at another time.
func (w *Waiting) merge(other Waiting) {
	w.Granted += other.Granted
	w.GaveUp += other.GaveUp
	w.Seconds += other.Seconds
	if other.Last.After(w.Last) {
		w.Last = other.Last
	}
}

// WaitLog has the routes whose actions have recently waited on one node. It is safe for concurrent use.
type WaitLog struct {
	mu      sync.Mutex
	tenants *simplelru.LRU[string, *waitingRoutes]
}

type waitingRoutes = simplelru.LRU[Pair, Waiting]

// NewWaitLog returns an empty log.
func NewWaitLog() *WaitLog {
	return &WaitLog{tenants: newLRU[string, *waitingRoutes](maxWaitingTenants, nil)}
}

// Add adds the waits of a pair of routes.
func (l *WaitLog) Add(tenant string, pair Pair, waits Waits, now time.Time) {
	w := Waiting{Waits: waits, Last: now}
	l.mu.Lock()
	defer l.mu.Unlock()
	routes, ok := l.tenants.Get(tenant)
	if !ok {
		routes = newLRU[Pair, Waiting](maxWaitingRoutes, nil)
		l.tenants.Add(tenant, routes)
	}
	if earlier, ok := routes.Get(pair); ok && w.Last.Sub(earlier.Last) < Retention {
		w.merge(earlier)
	}
	routes.Add(pair, w)
}

// Forget removes a tenant's routes.
func (l *WaitLog) Forget(tenant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tenants.Remove(tenant)
}

// Routes returns a tenant's routes as of now, for [SumWaits].
func (l *WaitLog) Routes(tenant string, now time.Time, name func(route uint64) Route) (all []Waiting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	routes, ok := l.tenants.Peek(tenant)
	if !ok {
		return nil
	}
	for _, pair := range routes.Keys() {
		if w, _ := routes.Peek(pair); now.Sub(w.Last) < Retention {
			w.Route, w.Holder = name(pair.Waiter), name(pair.Holder)
			all = append(all, w)
		}
	}
	return all
}

// SumWaits combines the routes of all nodes, those with the most waits first. The result is never nil.
func SumWaits(all []Waiting) []Waiting {
	sums := map[[2]Route]Waiting{}
	for _, w := range all {
		pair := [2]Route{w.Route, w.Holder}
		w.merge(sums[pair])
		sums[pair] = w
	}
	routes := slices.AppendSeq([]Waiting{}, maps.Values(sums))
	slices.SortFunc(routes, func(a, b Waiting) int {
		return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Method, b.Method),
			cmp.Compare(a.Holder.String(), b.Holder.String()))
	})
	return routes
}
