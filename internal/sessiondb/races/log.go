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

// The limits of a [Log]. An entry takes at most about 1,200 bytes.
const (
	maxConflicts = 100    // entries per tenant
	maxRoutes    = 20     // entries per attribute
	maxEntries   = 10_000 // of all tenants; the one that has been idle the longest is forgotten first
)

// Log has the recent conflicts on one node. It is safe for concurrent use.
type Log struct {
	mu      sync.Mutex
	tenants *simplelru.LRU // a *tenantLog for each name
	entries int
	total   Counts
}

type tenantLog struct {
	conflicts   *simplelru.LRU // an Entry for each key
	lastCurable time.Time      // the latest conflict over an attribute
}

type key struct {
	attribute string
	route     Route
}

// NewLog returns an empty log.
func NewLog() *Log {
	l := new(Log)
	l.tenants = newLRU(math.MaxInt, func(_, t any) { l.entries -= t.(*tenantLog).conflicts.Len() })
	return l
}

func newLRU(size int, onEvict simplelru.EvictCallback) *simplelru.LRU {
	lru, _ := simplelru.NewLRU(size, onEvict) // fails only if size is not positive
	return lru
}

// AddConflict adds an entry with a single conflict. It returns a warning for the application's log.
func (l *Log) AddConflict(tenant string, e Entry) (warning string) {
	e.Attribute = MaskName(e.Attribute)
	e.Route = MaskRoute(e.Route)

	l.mu.Lock()
	defer l.mu.Unlock()
	known, _ := l.tenants.Get(tenant)
	t, ok := known.(*tenantLog)
	if !ok {
		t = &tenantLog{conflicts: newLRU(maxConflicts, nil)}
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
	} else if e.Last.Sub(earlier.(Entry).Last) < Retention {
		e.add(earlier.(Entry).Counts)
		e.First = earlier.(Entry).First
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
	conflicts := t.(*tenantLog).conflicts
	if known, ok := conflicts.Peek(k); ok {
		e := known.(Entry)
		e.addFirst(first)
		conflicts.Add(k, e)
	}
}

// makeRoom forgets an attribute's oldest route if it has maxRoutes. If middleware writes an attribute on every path, a
// visitor could otherwise displace all other attributes by inventing paths.
func (t *tenantLog) makeRoom(attribute string) {
	routes := slices.DeleteFunc(t.conflicts.Keys(), func(k any) bool { return k.(key).attribute != attribute })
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
	return entries
}

// Tenants returns the tenants that have had a conflict over an attribute after since. The others need no cure.
func (l *Log) Tenants(since time.Time) (tenants []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tenant := range l.tenants.Keys() {
		if t, _ := l.tenants.Peek(tenant); t.(*tenantLog).lastCurable.After(since) {
			tenants = append(tenants, tenant.(string))
		}
	}
	return tenants
}
