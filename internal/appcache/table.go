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

// table holds the values of the leader or its backup. Within a class, it evicts the least recently used of the tenant
// that has the most. It admits every new entry: a cache that admits by frequency would drop a fresh one-time code or
// lock. It is not safe for concurrent use.
type table struct {
	names           *names
	maxBytes, spare int // see Service.ShareMemory
	spaces          map[string]*space
	sizes           [classes]int
	largest         [classes]*space // an estimate
	lacksUntil      time.Time       // when the last of the evicted small written values would have expired
}

// space has the entries of one tenant.
type space struct {
	tenant  string
	entries map[string]*entry
	groups  map[string]*group
	// Each class has a ring of its entries, which goes from a placeholder to the oldest, and on to the newest.
	rings [classes]entry
	sizes [classes]int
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

// put adds or replaces the values of a change. The caller then calls evict.
func (t *table) put(c change, now time.Time) {
	tenant, name := c.Tenant, *c.Name
	in := t.spaces[tenant]
	if in == nil {
		in = &space{tenant: tenant, entries: map[string]*entry{}, groups: map[string]*group{}}
		for class := range classes {
			in.rings[class].newer, in.rings[class].older = &in.rings[class], &in.rings[class]
		}
		t.spaces[tenant] = in
	}
	cache, figures := name.Scope(), t.names.of(tenant, name)
	for _, v := range c.Values {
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
		t.link(e, c.IsCopy)
	}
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
	t.link(e, false)
}

func (t *table) link(e *entry, asOldest bool) {
	in, c := e.groups[0].space, e.class()
	e.older, e.newer = in.rings[c].older, &in.rings[c]
	if asOldest {
		e.older, e.newer = &in.rings[c], in.rings[c].newer
	}
	e.older.newer, e.newer.older = e, e
	t.sizes[c] += e.size()
	in.sizes[c] += e.size()
	t.compare(in, c)
}

func (t *table) compare(in *space, c class) {
	if t.largest[c] == nil || in.sizes[c] > t.largest[c].sizes[c] {
		t.largest[c] = in
	}
}

func (t *table) unlink(e *entry) {
	e.older.newer, e.newer.older = e.newer, e.older
	e.older, e.newer = nil, nil
	t.sizes[e.class()] -= e.size()
	e.groups[0].space.sizes[e.class()] -= e.size()
}

// bytes returns the approximate memory of all entries.
func (t *table) bytes() int { return t.sizes[loadClass] + t.sizes[largeClass] + t.sizes[smallClass] }

func (t *table) hasWritten() bool { return t.bytes() > t.sizes[loadClass] }

// reserved returns the bytes that t may have however much the sessions need.
func (t *table) reserved() int { return t.sizes[smallClass] + t.maxBytes/reservedPart }

// limit returns the bytes beyond which t evicts.
func (t *table) limit() int { return min(t.maxBytes, max(t.spare, t.reserved())) }

// evict makes room, and returns the written values that have had to go.
func (t *table) evict(now time.Time) (written []loadKey) {
	const evictionsPerSearch = 256
	for c := range classes {
		for t.sizes[c] > 0 && t.bytes() > t.limit() {
			if t.largest[c].sizes[c] == 0 || t.names.evictions[c].Load()%evictionsPerSearch == 0 {
				for _, in := range t.spaces {
					t.compare(in, c)
				}
			}
			oldest := t.largest[c].rings[c].newer
			if oldest.isValid(now) {
				t.names.countEviction(c, now)
				if c == smallClass && oldest.expires.After(t.lacksUntil) {
					t.lacksUntil = oldest.expires
				}
			}
			if c != loadClass {
				written = append(written, loadKey{t.largest[c].tenant, oldest.Key})
			}
			t.remove(oldest)
		}
	}
	return written
}

// newestFirst returns the entries by class, and in that order within a tenant. A removed one loses its links.
func (t *table) newestFirst(order ...class) (all []*entry) {
	for _, c := range order {
		for _, in := range t.spaces {
			for e := in.rings[c].older; e != &in.rings[c]; e = e.older {
				all = append(all, e)
			}
		}
	}
	return all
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
