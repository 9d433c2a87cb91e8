package keyspace

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// A tracker with prefixes needs the names of keys that its client has never read. For a write on another node, it reads
// the name from the record. A tombstone has none, so it also remembers the names that it has seen. Whenever it cannot
// learn a name, it invalidates the whole cache.

const (
	// maxUnresolved limits the records that wait to be read.
	maxUnresolved = 10_000
	// resolvers is the number of concurrent reads, and resolveTimeout their limit for one round.
	resolvers      = 16
	resolveTimeout = 2 * time.Second
)

// MaxTenantPrefixes limits the prefixes of all of a tenant's trackers. Each of its writes is compared with them, under
// a lock that the tenants share.
const MaxTenantPrefixes = 8192

// TrackPrefixes reports every change of a key that has one of the prefixes, and no others. It must precede the first
// call of Track. The tracker retains prefixes, none of which may begin with another. It returns false,
// and changes nothing, if the tenant would exceed MaxTenantPrefixes.
func (t *Tracker) TrackPrefixes(prefixes []string) bool {
	s := t.manager.trackers
	s.mu.Lock()
	defer s.mu.Unlock()
	total := len(prefixes)
	for other := range s.broadcasts {
		if other != t && other.manager.opts.Tenant == t.manager.opts.Tenant {
			total += len(other.prefixes)
		}
	}
	if total > MaxTenantPrefixes {
		return false
	}
	t.prefixes, s.broadcasts[t] = prefixes, true
	return true
}

func (t *Tracker) covers(name string) bool {
	return slices.ContainsFunc(t.prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// mayCover reports whether the name behind a record key can have one of the prefixes.
func (t *Tracker) mayCover(key proto.Key) bool {
	_, shown, ok := splitID(key.ID)
	return ok && key.Tenant == t.manager.opts.Tenant && slices.ContainsFunc(t.prefixes, func(p string) bool {
		if own := Prefix([]byte(p)); own != nil {
			return string(own) == shown
		}
		return shown == "" || strings.HasPrefix(shown, p)
	})
}

// broadcastWrites handles the writes of a local transaction. The caller holds the lock.
func (t *Tracker) broadcastWrites(written []*usedValue, report bool) {
	for _, prefix := range t.prefixes {
		var names []string
		for _, v := range written {
			if strings.HasPrefix(v.name, prefix) {
				names = append(names, v.name)
				t.follow(v.key, v.name, v.now)
			}
		}
		if report && names != nil {
			t.invalidate(names)
		}
	}
}

// follow remembers the name and deadline of a key that has the value v, or forgets a key that has none. It keeps a
// deadline even then, because writes can be reported out of order. The caller holds the lock.
func (t *Tracker) follow(key proto.Key, name string, v *Value) {
	if v != nil {
		t.manager.reportExpiry(t.remember(key, name), v)
	} else if k := t.manager.trackers.keys[key]; t.keys[k] && k.timer == nil {
		t.forget(k)
	}
}

// broadcastKey handles a change of which only the record key is known, and k if that is not nil. The caller holds the
// lock.
func (m *Manager) broadcastKey(key proto.Key, k *TrackedKey) {
	s, wanted := m.trackers, false
	full := len(s.unresolved) >= maxUnresolved
	for t := range s.broadcasts {
		if !t.mayCover(key) || k != nil && !t.covers(k.name) {
			continue
		}
		if wanted = true; k != nil {
			t.invalidate([]string{k.name})
		} else if full {
			t.invalidate(nil)
		}
	}
	if wanted && !full {
		m.resolveLater(key, k != nil)
	}
}

// resolveLater queues a record to be read for its name and deadline. The caller holds the lock.
func (m *Manager) resolveLater(key proto.Key, reported bool) {
	s := m.trackers
	before, queued := s.unresolved[key]
	s.unresolved[key] = reported && (before || !queued)
	if s.resolving {
		return
	}
	s.resolving = m.tasks.Go(func() {
		for round := s.takeUnresolved(); len(round) > 0; round = s.takeUnresolved() {
			ctx, cancel := context.WithTimeout(m.life, resolveTimeout)
			var readers sync.WaitGroup
			for part := range slices.Chunk(slices.Collect(maps.Keys(round)), 1+len(round)/resolvers) {
				readers.Go(func() {
					for _, key := range part {
						m.resolve(ctx, key, round[key])
					}
				})
			}
			readers.Wait()
			cancel()
		}
	})
}

func (s *trackers) takeUnresolved() map[proto.Key]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	round := s.unresolved
	s.unresolved, s.resolving = map[proto.Key]bool{}, len(round) > 0
	return round
}

// resolve reads a changed record, and reports it unless that has been done.
func (m *Manager) resolve(ctx context.Context, key proto.Key, reported bool) {
	entry, err := m.table.Get(ctx, key, record.Want{Arrived: m.records.Now()})
	named := err == nil && entry.Value.record.Type != 0
	m.trackers.mu.Lock()
	defer m.trackers.mu.Unlock()
	for t := range m.trackers.broadcasts {
		switch {
		case !t.mayCover(key):
		case !named && !reported:
			t.invalidate(nil)
		case !named:
			t.follow(key, "", nil)
		case t.covers(entry.Value.record.Name):
			name := strings.Clone(entry.Value.record.Name) // it may alias the record
			if t.follow(key, name, valueOf(entry, m.records.Now(), 0)); !reported {
				t.invalidate([]string{name})
			}
		}
	}
}
