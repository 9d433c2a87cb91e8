package appcache

import "time"

// class decides which entries a full table evicts: all of one class go before any of the next.
type class uint8

const (
	loadClass  class = iota
	largeClass       // of written values
	smallClass
	classes
)

var classNames = [classes]string{"load", "large", "small"}

// reservedPart is the part of a table, as a divisor, that loads and large values keep however much the sessions need.
const reservedPart = 4

// table holds the values of the leader or its backup. Within a class, it evicts the least recently used. It admits
// every new entry: a cache that admits by frequency would drop a fresh one-time code or lock. It is not safe for
// concurrent use.
type table struct {
	names           *names
	maxBytes, spare int // see Service.ShareMemory
	spaces          map[string]*space
	// Each class has a ring of its entries, which goes from a placeholder to the oldest, and on to the newest.
	rings [classes]entry
	sizes [classes]int
}

// space has the entries of one tenant.
type space struct {
	tenant  string
	entries map[string]*entry
	groups  map[string]*group
}

// group stands for the entries that have got one cache or one tag since its last purge. A purge thus invalidates them
// all in one step.
type group struct {
	space    *space
	scope    string
	entries  int
	isPurged bool
	figures  *figures // only of a cache
	name     Name     // only of a cache
}

func newTable(names *names, maxBytes int) *table {
	t := &table{names: names, maxBytes: maxBytes, spare: maxBytes, spaces: map[string]*space{}}
	for c := range classes {
		t.rings[c].newer, t.rings[c].older = &t.rings[c], &t.rings[c]
	}
	return t
}

// find returns the valid entry of a key, or nil. It does not count as a use.
func (t *table) find(tenant, key string, now time.Time) *entry {
	in := t.spaces[tenant]
	if in == nil {
		return nil
	}
	e := in.entries[key]
	if e != nil && !e.isValid(now) {
		t.remove(e)
		return nil
	}
	return e
}

// put adds or replaces values of one cache.
func (t *table) put(tenant string, name Name, values []value, now time.Time) {
	in := t.spaces[tenant]
	if in == nil {
		in = &space{tenant: tenant, entries: map[string]*entry{}, groups: map[string]*group{}}
		t.spaces[tenant] = in
	}
	cache, figures := name.Scope(), t.names.of(tenant, name)
	for _, v := range values {
		if old := in.entries[v.Key]; old != nil {
			t.remove(old)
		}
		e := &entry{value: v, expires: now.Add(time.Duration(v.TTL) * time.Millisecond)}
		e.groups = append(make([]*group, 0, 1+len(v.Tags)), in.enter(cache))
		for _, tag := range v.Tags {
			e.groups = append(e.groups, in.enter(tag))
		}
		if first := e.groups[0]; first.figures == nil {
			first.figures, first.name = figures, name
		}
		in.entries[v.Key] = e
		e.groups[0].figures.count(1, e.size())
		t.link(e)
	}
	t.evict(now)
}

// enter adds an entry to the group of a scope.
func (in *space) enter(scope string) *group {
	g := in.groups[scope]
	if g == nil {
		g = &group{space: in, scope: scope}
		in.groups[scope] = g
	}
	g.entries++
	return g
}

func (t *table) remove(e *entry) {
	in := e.groups[0].space
	delete(in.entries, e.Key)
	for _, g := range e.groups {
		g.entries--
		if g.entries == 0 && !g.isPurged {
			delete(in.groups, g.scope)
		}
	}
	e.groups[0].figures.count(-1, e.size())
	t.unlink(e)
}

// purge invalidates the entries of a key, a tag or a cache.
func (t *table) purge(tenant, scope string) {
	in := t.spaces[tenant]
	if in == nil {
		return
	}
	if e := in.entries[scope]; e != nil {
		t.remove(e)
	}
	if g := in.groups[scope]; g != nil {
		g.isPurged = true
		delete(in.groups, scope)
	}
}

func (t *table) removeTenant(tenant string) {
	if in := t.spaces[tenant]; in != nil {
		for _, e := range in.entries {
			t.remove(e)
		}
		delete(t.spaces, tenant)
	}
}

// use makes e the most recently used entry of its class.
func (t *table) use(e *entry) {
	t.unlink(e)
	t.link(e)
}

func (t *table) link(e *entry) {
	ring := &t.rings[e.class()]
	e.older, e.newer = ring.older, ring
	e.older.newer, ring.older = e, e
	t.sizes[e.class()] += e.size()
}

func (t *table) unlink(e *entry) {
	e.older.newer, e.newer.older = e.newer, e.older
	t.sizes[e.class()] -= e.size()
}

// bytes returns the approximate memory of all entries.
func (t *table) bytes() int { return t.sizes[loadClass] + t.sizes[largeClass] + t.sizes[smallClass] }

func (t *table) hasWritten() bool { return t.bytes() > t.sizes[loadClass] }

// reserved returns the bytes that t may have however much the sessions need.
func (t *table) reserved() int { return t.sizes[smallClass] + t.maxBytes/reservedPart }

// limit returns the bytes beyond which t evicts.
func (t *table) limit() int { return min(t.maxBytes, max(t.spare, t.reserved())) }

func (t *table) evict(now time.Time) {
	for c := range classes {
		for t.sizes[c] > 0 && t.bytes() > t.limit() {
			oldest := t.rings[c].newer
			if oldest.isValid(now) {
				t.names.countEviction(c, now)
			}
			t.remove(oldest)
		}
	}
}

// all yields the entries, valid or not, in no particular order. As with a map, the caller may change t between two of
// them.
func (t *table) all(yield func(*entry) bool) {
	for _, in := range t.spaces {
		for _, e := range in.entries {
			if !yield(e) {
				return
			}
		}
	}
}
