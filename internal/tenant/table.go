package tenant

import (
	"maps"
	"strings"
	"sync"

	"klatch/internal/sys/authority"
	"klatch/proto"
)

// Site is one tenant on one node. T is the type of the value that the node keeps for each tenant.
type Site[T any] struct {
	// If there are many tenants, most sites are not in the processor's caches. So the fields that each request reads come first,
	// and value is not behind a pointer. The processor can then load these fields together.
	once    sync.Once
	limiter Limiter // the field Limiter of a new tenant points here; a changed tenant keeps its earlier limiter
	value   T

	*proto.Tenant
	Limiter *Limiter // limits the requests of the tenant; stays the same when the definition changes
	build   func(*Site[T]) T
}

// Value returns the value that the node keeps for the tenant. The first call makes the value, because most tenants are rarely
// used.
func (s *Site[T]) Value() *T {
	s.once.Do(func() { s.value = s.build(s) })
	return &s.value
}

// table finds sites by host and by name. Do not change a table that is part of the current state.
type table[T any] struct {
	names     index[*Site[T]]          // all sites; the key is the name of the tenant
	exact     index[*Site[T]]          // sites with an exact host; the key is the host
	wildcards index[*Site[T]]          // sites with a wildcard; the key of *.example.com is example.com
	removed   map[string]*proto.Tenant // removed tenants that still have records; the key is the space
}

func newTable[T any]() *table[T] {
	return &table[T]{newIndex[*Site[T]](), newIndex[*Site[T]](), newIndex[*Site[T]](), map[string]*proto.Tenant{}}
}

// clone returns a copy that may be changed.
func (t *table[T]) clone() *table[T] {
	next := *t
	next.removed = maps.Clone(t.removed)
	return &next
}

// find returns the site for the host of a request, or nil. If an exact host and a wildcard match, find returns the site with the
// exact host.
func (t *table[T]) find(host string) *Site[T] {
	name := authority.Name(host)
	if site := t.exact.get(name); site != nil {
		return site
	}
	if dot := strings.IndexByte(name, '.'); dot > 0 {
		return t.wildcards.get(name[dot+1:])
	}
	return nil
}

// owner returns the site whose definition has this host, or nil. The host may be a wildcard.
func (t *table[T]) owner(host string) *Site[T] {
	hosts, key := t.hosts(host)
	return hosts.get(key)
}

// hosts returns the index that contains a host, and the key of the host in this index. Wildcards have their own index.
func (t *table[T]) hosts(host string) (*index[*Site[T]], string) {
	if rest, ok := strings.CutPrefix(host, wildcard); ok {
		return &t.wildcards, rest
	}
	return &t.exact, host
}

// apply puts a new definition of a tenant into the table. If this ends an existing tenant, apply returns the site of the ended
// tenant, and otherwise nil. A tenant ends when it is removed, or when a new tenant with the same name replaces it. Apply the
// definitions of one tenant in the order of their versions.
func (t *table[T]) apply(definition *proto.Tenant, build func(*Site[T]) T) (ended *Site[T]) {
	old, space := t.names.get(definition.Name), definition.Space()
	later := old != nil && old.Made > definition.Made // old is a newer tenant with the same name
	if later {
		old = nil
	}
	switch definition.State {
	case proto.TenantLive:
		if later {
			return nil
		}
		t.drop(old)
		site := &Site[T]{Tenant: definition, build: build}
		if old != nil && old.Made == definition.Made {
			site.Limiter, old = old.Limiter, nil
		} else {
			site.Limiter = &site.limiter
		}
		t.names.set(site.Name, site)
		for _, host := range definition.Hosts {
			hosts, key := t.hosts(host)
			hosts.set(key, site)
		}
	case proto.TenantRemoved:
		t.drop(old)
		t.removed[space] = definition
	default:
		t.drop(old)
		delete(t.removed, space)
	}
	return old
}

// drop removes a site from the table. It does nothing if site is nil.
func (t *table[T]) drop(site *Site[T]) {
	if site == nil {
		return
	}
	t.names.remove(site.Name)
	for _, host := range site.Hosts {
		if hosts, key := t.hosts(host); hosts.get(key) == site {
			hosts.remove(key)
		}
	}
}

// adopt takes the sites of unchanged tenants from an older table, so that these tenants keep their values. A changed tenant keeps
// only its limiter. adopt returns the sites of tenants that were removed.
func (t *table[T]) adopt(old *table[T]) (ended []*Site[T]) {
	for name, site := range old.names.all() {
		if now := t.names.get(name); now == nil || now.Made != site.Made {
			ended = append(ended, site)
		}
	}
	for name, site := range t.names.all() {
		known := old.names.get(name)
		switch {
		case known == nil || known.Made != site.Made:
		case known.Version != site.Version:
			site.Limiter = known.Limiter
		default:
			t.names.set(name, known)
			for _, host := range site.Hosts {
				if hosts, key := t.hosts(host); hosts.get(key) == site {
					hosts.set(key, known)
				}
			}
		}
	}
	return ended
}

// shard returns the tenants that belong to a shard, also removed ones that still have records.
func (t *table[T]) shard(i int) (tenants []*proto.Tenant) {
	for name, site := range t.names.all() {
		if shardOf(name) == i {
			tenants = append(tenants, site.Tenant)
		}
	}
	for _, removed := range t.removed {
		if shardOf(removed.Name) == i {
			tenants = append(tenants, removed)
		}
	}
	return tenants
}
