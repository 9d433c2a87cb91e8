package races

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/simplelru"
)

// Retention is how long an entry is listed after its last conflict.
const Retention = 24 * time.Hour

// The limits of a [Log]. An entry takes at most about 600 bytes.
const (
	maxConflicts = 100    // entries with conflicts, per tenant
	maxWriters   = 400    // entries without, per tenant
	maxRoutes    = 20     // entries of either kind, per attribute
	maxEntries   = 10_000 // of all tenants; the one that has been idle the longest is forgotten first
)

// Log has the recent conflicts on one node. It is safe for concurrent use.
//
// Only the later of two saves finds their conflict, but the routes of both need the lock. So the log also notes the
// routes that write an attribute without a conflict. It does so for all attributes, because the conflict may be found
// on another node.
type Log struct {
	mu      sync.Mutex
	tenants *simplelru.LRU // a *tenantLog for each name
	entries int
	total   Counts
}

// tenantLog has two lists, so that ordinary traffic never displaces a conflict.
type tenantLog struct {
	conflicts *simplelru.LRU // an Entry for each key
	writers   *simplelru.LRU // keys only
	last      time.Time      // the latest conflict
}

func (t *tenantLog) len() int { return t.conflicts.Len() + t.writers.Len() }

type key struct {
	attribute string
	route     Route
}

// NewLog returns an empty log.
func NewLog() *Log {
	l := new(Log)
	l.tenants = newLRU(math.MaxInt, func(_, t any) { l.entries -= t.(*tenantLog).len() })
	return l
}

func newLRU(size int, onEvict simplelru.EvictCallback) *simplelru.LRU {
	lru, _ := simplelru.NewLRU(size, onEvict) // fails only if size is not positive
	return lru
}

// AddConflict adds an entry with a single conflict. It returns a warning for the application's log.
func (l *Log) AddConflict(tenant string, e Entry) (warning string) {
	e.Attribute = MaskName(e.Attribute)
	e.Route = maskRoute(e.Route)
	l.update(tenant, func(t *tenantLog) {
		k := key{e.Attribute, e.Route}
		sum := e
		if earlier, ok := t.conflicts.Get(k); ok && e.Last.Sub(earlier.(Entry).Last) < Retention {
			sum.add(earlier.(Entry).Counts)
		}
		put(t.conflicts, k, sum)
		t.last = e.Last
		l.total.add(e.Counts)
	})
	return e.warning()
}

// AddWriter notes that a route has changed an attribute.
func (l *Log) AddWriter(tenant, attribute string, route Route) {
	k := key{MaskName(attribute), maskRoute(route)}
	l.update(tenant, func(t *tenantLog) { put(t.writers, k, nil) })
}

// put adds to a list, within maxRoutes. If middleware writes an attribute on every path, a visitor could otherwise
// displace all other attributes by inventing paths.
func put(list *simplelru.LRU, k key, value any) {
	if !list.Contains(k) {
		routes := slices.DeleteFunc(list.Keys(), func(other any) bool { return other.(key).attribute != k.attribute })
		if len(routes) >= maxRoutes {
			list.Remove(routes[0]) // the oldest
		}
	}
	list.Add(k, value)
}

// update calls change with l.mu held, and then enforces maxEntries.
func (l *Log) update(tenant string, change func(*tenantLog)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, _ := l.tenants.Get(tenant)
	t, ok := known.(*tenantLog)
	if !ok {
		t = &tenantLog{conflicts: newLRU(maxConflicts, nil), writers: newLRU(maxWriters, nil)}
		l.tenants.Add(tenant, t)
	}
	before := t.len()
	change(t)
	l.entries += t.len() - before
	for l.entries > maxEntries {
		l.tenants.RemoveOldest()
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
	known, ok := l.tenants.Peek(tenant)
	if !ok {
		return nil
	}
	t := known.(*tenantLog)
	for _, k := range t.conflicts.Keys() {
		if e, _ := t.conflicts.Peek(k); now.Sub(e.(Entry).Last) < Retention {
			entries = append(entries, e.(Entry))
		}
	}
	for _, k := range t.writers.Keys() {
		entries = append(entries, Entry{Attribute: k.(key).attribute, Route: k.(key).route})
	}
	return entries
}

// Tenants returns the tenants that have had a conflict after since.
func (l *Log) Tenants(since time.Time) (tenants []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tenant := range l.tenants.Keys() {
		if t, _ := l.tenants.Peek(tenant); t.(*tenantLog).last.After(since) {
			tenants = append(tenants, tenant.(string))
		}
	}
	return tenants
}
