package races

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/simplelru"
)

// The limits of a [WaitLog]. The route or tenant that has been idle the longest is forgotten first.
const maxWaitingRoutes, maxWaitingTenants = 20, 500

// Waits are numbers of actions that have waited for their session's turn.
type Waits struct {
	Granted uint64 `json:"granted"`
	GaveUp  uint64 `json:"gaveUp"` // they have gone on without the turn
}

// Total returns the number of all waits.
func (w Waits) Total() uint64 { return w.Granted + w.GaveUp }

// Waiting has the waits of one route.
type Waiting struct {
	Route
	Waits
	Last time.Time `json:"last"`
}

// merge adds the waits of the same route on another node, or at another time.
func (w *Waiting) merge(other Waiting) {
	w.Granted += other.Granted
	w.GaveUp += other.GaveUp
	if other.Last.After(w.Last) {
		w.Last = other.Last
	}
}

// WaitLog has the routes whose actions have recently waited on one node. It is safe for concurrent use.
type WaitLog struct {
	mu      sync.Mutex
	tenants *simplelru.LRU // for each name, an LRU with a Waiting for each Route
}

// NewWaitLog returns an empty log.
func NewWaitLog() *WaitLog { return &WaitLog{tenants: newLRU(maxWaitingTenants, nil)} }

// Add adds the waits of a masked route.
func (l *WaitLog) Add(tenant string, w Waiting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, _ := l.tenants.Get(tenant)
	routes, ok := known.(*simplelru.LRU)
	if !ok {
		routes = newLRU(maxWaitingRoutes, nil)
		l.tenants.Add(tenant, routes)
	}
	if earlier, ok := routes.Get(w.Route); ok && w.Last.Sub(earlier.(Waiting).Last) < Retention {
		w.merge(earlier.(Waiting))
	}
	routes.Add(w.Route, w)
}

// Forget removes a tenant's routes.
func (l *WaitLog) Forget(tenant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tenants.Remove(tenant)
}

// Routes returns a tenant's routes as of now, for [SumWaits].
func (l *WaitLog) Routes(tenant string, now time.Time) (all []Waiting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, ok := l.tenants.Peek(tenant)
	if !ok {
		return nil
	}
	routes := known.(*simplelru.LRU)
	for _, route := range routes.Keys() {
		if w, _ := routes.Peek(route); now.Sub(w.(Waiting).Last) < Retention {
			all = append(all, w.(Waiting))
		}
	}
	return all
}

// SumWaits combines the routes of all nodes, those with the most waits first. The result is never nil.
func SumWaits(all []Waiting) []Waiting {
	sums := map[Route]Waiting{}
	for _, w := range all {
		w.merge(sums[w.Route])
		sums[w.Route] = w
	}
	routes := slices.AppendSeq([]Waiting{}, maps.Values(sums))
	slices.SortFunc(routes, func(a, b Waiting) int {
		return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Method, b.Method))
	})
	return routes
}
