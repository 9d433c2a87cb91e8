package races

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Retention is how long an entry is listed after its last conflict.
const Retention = 24 * time.Hour

// The limits of a [Log]. An entry takes at most about 1,200 bytes.
const (
	maxConflicts = 100    // entries per tenant
	maxRoutes    = 20     // entries per attribute
	maxEntries   = 10_000 // of all tenants; the one that has been idle the longest is forgotten first
)

// Log has the recent conflicts on one node. It is safe for concurrent use.
type Log struct {
	mu      sync.Mutex
	tenants *simplelru.LRU[string, *tenantLog]
	entries int
	total   Counts
}

type tenantLog struct {
	conflicts   *simplelru.LRU[key, Entry]
	lastCurable time.Time // the latest conflict over an attribute
}

type key struct {
	attribute string
	route     Route
}

// NewLog returns an empty log.
func NewLog() *Log {
	l := new(Log)
	l.tenants = newLRU(math.MaxInt, func(_ string, t *tenantLog) { l.entries -= t.conflicts.Len() })
	return l
}

func newLRU[K comparable, V any](size int, onEvict func(K, V)) *simplelru.LRU[K, V] {
	lru, _ := simplelru.NewLRU(size, onEvict) // fails only if size is not positive
	return lru
}

// AddConflict adds an entry with a single conflict. It returns a warning for the application's log.
func (l *Log) AddConflict(tenant string, e Entry) (warning string) {
	e.Attribute = MaskName(e.Attribute)
	e.Route = MaskRoute(e.Route)

	l.mu.Lock()
	defer l.mu.Unlock()
	t, ok := l.tenants.Get(tenant)
	if !ok {
		t = &tenantLog{conflicts: newLRU[key, Entry](maxConflicts, nil)}
		l.tenants.Add(tenant, t)
	}
	before := t.conflicts.Len()
	t.add(e)
	l.entries += t.conflicts.Len() - before
	for l.entries > maxEntries {
		l.tenants.RemoveOldest()
	}
	l.total.add(e.Counts)
	return e.warning()
}

// add adds e to the counts of its attribute and route.
func (t *tenantLog) add(e Entry) {
	k := key{e.Attribute, e.Route}
	earlier, known := t.conflicts.Get(k)
	if !known {
		t.makeRoom(e.Attribute)
	} else if e.Last.Sub(earlier.Last) < Retention {
		e.add(earlier.Counts)
		e.First = earlier.First
	}
	t.conflicts.Add(k, e)
	if e.curable() {
		t.lastCurable = e.Last
	}
}

// addFirst adds a route that has saved first to an entry, unless that has been forgotten.
func (l *Log) addFirst(tenant string, k key, first Route) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, ok := l.tenants.Peek(tenant)
	if !ok {
		return
	}
	if e, ok := t.conflicts.Peek(k); ok {
		e.addFirst(first)
		t.conflicts.Add(k, e)
	}
}

// makeRoom forgets an attribute's oldest route if it has maxRoutes. If middleware writes an attribute on every path, a
// visitor could otherwise displace all other attributes by inventing paths.
func (t *tenantLog) makeRoom(attribute string) {
	routes := slices.DeleteFunc(t.conflicts.Keys(), func(k key) bool { return k.attribute != attribute })
	if len(routes) >= maxRoutes {
		t.conflicts.Remove(routes[0])
	}
}

// Forget removes a tenant's entries.
func (l *Log) Forget(tenant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tenants.Remove(tenant)
}

// Total returns the counts of all conflicts that were ever added.
func (l *Log) Total() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}

// Entries returns a tenant's entries as of now, for [Summarize].
func (l *Log) Entries(tenant string, now time.Time) (entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, ok := l.tenants.Peek(tenant)
	if !ok {
		return nil
	}
	for _, e := range t.conflicts.Values() {
		if now.Sub(e.Last) < Retention {
			entries = append(entries, e)
		}
	}
	return entries
}

// Tenants returns the tenants that have had a conflict over an attribute after since. The others need no cure.
func (l *Log) Tenants(since time.Time) (tenants []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tenant := range l.tenants.Keys() {
		if t, _ := l.tenants.Peek(tenant); t.lastCurable.After(since) {
			tenants = append(tenants, tenant)
		}
	}
	return tenants
}
