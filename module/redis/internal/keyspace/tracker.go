package keyspace

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/budget"
	"klatch/internal/clock"
	"klatch/proto"
)

// An invalidation from a peer carries only a record ID, so the node keeps the names of the keys that its clients have
// cached. See docs/design/decisions.md#client-tracking.

const (
	// trackedPart is how many times the near cache is larger than the memory for tracked keys.
	trackedPart = 4
	// trackedKeyBytes is the memory of a tracked key besides its name, including its timer.
	trackedKeyBytes = 600
	// syncCheckEvery is how often notifyWhileOutOfSync checks whether invalidations may be missing.
	syncCheckEvery = 250 * time.Millisecond
)

// trackers holds the keys that the clients of all tenants have cached.
type trackers struct {
	count  atomic.Int64 // lets writes skip the lock when there are no trackers
	memory *budget.Budget
	start  func() // starts notifyWhileOutOfSync for the first tracker

	mu   sync.Mutex // guards the fields below, and those of every Tracker and TrackedKey
	keys map[proto.Key]*TrackedKey
	all  map[*Tracker]bool
}

func newTrackers(nearCacheBytes int64) *trackers {
	return &trackers{
		memory: budget.New(nearCacheBytes / trackedPart), keys: map[proto.Key]*TrackedKey{},
		all: map[*Tracker]bool{},
	}
}

// TrackedKey is a key that some clients may have cached.
type TrackedKey struct {
	key      proto.Key
	name     string
	trackers map[*Tracker]bool
	deadline time.Time
	timer    *time.Timer // nil if no deadline is known
}

// Tracker reports the changes that make one client's cache stale, whichever node makes them. It may report a key that
// has not changed. It is safe for concurrent use.
type Tracker struct {
	manager    *Manager
	invalidate func(names []string)

	keys  map[*TrackedKey]bool
	bytes int
	held  budget.Reservation
}

// NewTracker returns a Tracker, which the caller must close. It calls invalidate with the names of stale keys, or with
// nil if all keys may be stale. invalidate must not block or use the Tracker.
func (m *Manager) NewTracker(invalidate func(names []string)) *Tracker {
	s := m.trackers
	t := &Tracker{
		manager: m, invalidate: invalidate, keys: map[*TrackedKey]bool{},
		held: budget.Reservation{Budget: s.memory, Account: m.opts.Tenant},
	}
	s.start()
	s.count.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[t] = true
	return t
}

// Close ends the reports.
func (t *Tracker) Close() {
	s := t.manager.trackers
	s.count.Add(-1)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, t)
	t.forgetAll()
}

// Track reports the next change of a key. Call it before reading the key, and [Tracker.Saw] afterwards. If there is no
// memory for the key, others are reported to make room. added is false if the key was tracked already.
func (t *Tracker) Track(database int, name []byte) (k *TrackedKey, added bool) {
	s := t.manager.trackers
	key := t.manager.keyOf(database, name)
	text := string(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	added = !t.keys[s.keys[key]]
	return t.remember(key, text), added
}

// Saw reports a key when the value that the client has read expires. k and v may be nil.
func (t *Tracker) Saw(k *TrackedKey, v *Value) {
	if k != nil && v != nil && !v.Expires.IsZero() {
		s := t.manager.trackers
		s.mu.Lock()
		defer s.mu.Unlock()
		t.manager.reportExpiry(k, v)
	}
}

// remember tracks a key, or reports it at once and returns nil if it cannot fit. The caller holds the lock.
func (t *Tracker) remember(key proto.Key, name string) *TrackedKey {
	s, size := t.manager.trackers, trackedKeyBytes+len(name)
	if k := s.keys[key]; t.keys[k] {
		return k
	}
	for old := range t.keys {
		if t.held.Grow(t.bytes + size) {
			break
		}
		t.invalidate([]string{old.name})
		t.forget(old)
	}
	if !t.held.Grow(t.bytes + size) {
		t.invalidate([]string{name})
		return nil
	}
	k := s.keys[key]
	if k == nil {
		k = &TrackedKey{key: key, name: name, trackers: map[*Tracker]bool{}}
		s.keys[key] = k
	}
	k.trackers[t], t.keys[k] = true, true
	t.bytes += size
	return k
}

// forget is the inverse of remember. The caller holds the lock.
func (t *Tracker) forget(k *TrackedKey) {
	delete(t.keys, k)
	t.bytes -= trackedKeyBytes + len(k.name)
	if t.bytes == 0 && t.held.Held() {
		t.held.Release()
		t.keys = map[*TrackedKey]bool{} // a map never shrinks
	}
	delete(k.trackers, t)
	if len(k.trackers) == 0 {
		delete(t.manager.trackers.keys, k.key)
		if k.timer != nil {
			k.timer.Stop()
		}
	}
}

func (t *Tracker) forgetAll() {
	for k := range t.keys {
		t.forget(k)
	}
}

// reportExpiry arranges for k to be reported at the deadline of v, unless it has an earlier one. The caller
// holds the lock.
func (m *Manager) reportExpiry(k *TrackedKey, v *Value) {
	if len(k.trackers) == 0 {
		return
	}
	if k.timer != nil {
		if !v.Expires.Before(k.deadline) {
			return
		}
		k.timer.Stop()
	}
	deadline := v.Expires
	k.deadline, k.timer = deadline, time.AfterFunc(deadline.Sub(m.records.Now()), func() {
		m.trackers.mu.Lock()
		defer m.trackers.mu.Unlock()
		if len(k.trackers) > 0 && k.deadline.Equal(deadline) {
			k.timer = nil
			m.reportKey(k.key)
		}
	})
}

// changed tells the trackers that a record may have changed in an unknown way.
func (m *Manager) changed(key proto.Key) {
	if s := m.trackers; s.count.Load() > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		m.reportKey(key)
	}
}

// notifyWhileOutOfSync periodically calls missedChanges while invalidations may be missing. Otherwise client-side
// caches would stay stale for the duration of a network partition. It returns when the manager is closed.
func (m *Manager) notifyWhileOutOfSync() {
	for clock.Sleep(m.life, syncCheckEvery) == nil {
		if !m.records.InSync(m.records.Now().Add(syncCheckEvery)) {
			m.missedChanges()
		}
	}
}

// missedChanges tells the trackers that any record may have changed.
func (m *Manager) missedChanges() {
	m.trackers.mu.Lock()
	defer m.trackers.mu.Unlock()
	for t := range m.trackers.all {
		t.reportTracked()
	}
}

// reportKey reports a record of which only the key is known. The caller holds the lock.
func (m *Manager) reportKey(key proto.Key) {
	s := m.trackers
	if strings.HasPrefix(key.ID, databasePrefix(flushDatabase)) {
		s.reportTenant(key.Tenant, (*Tracker).reportTracked) // a flush, or only a new setting for events
		return
	}
	if k := s.keys[key]; k != nil {
		k.report()
	}
}

// reportTenant calls report for each of a tenant's trackers. The caller holds the lock.
func (s *trackers) reportTenant(tenant string, report func(*Tracker)) {
	for t := range s.all {
		if t.manager.opts.Tenant == tenant {
			report(t)
		}
	}
}

// report invalidates k for those that track it. The caller holds the lock.
func (k *TrackedKey) report() {
	for t := range k.trackers {
		t.invalidate([]string{k.name})
		t.forget(k)
	}
}

// reportTracked is like reportAll, but names the keys. Clients expect an invalidation without names only after a
// flush: rueidisaside gives up its locks on one, and can deadlock. The caller holds the lock.
func (t *Tracker) reportTracked() {
	if len(t.keys) == 0 {
		return
	}
	names := make([]string, 0, len(t.keys))
	for k := range t.keys {
		names = append(names, k.name)
	}
	t.invalidate(names)
	t.forgetAll()
}

// reportAll invalidates the client's whole cache. The caller holds the lock.
func (t *Tracker) reportAll() {
	if len(t.keys) > 0 {
		t.invalidate(nil)
		t.forgetAll()
	}
}

// HasRead reports whether the transaction holds a value of the key that it has not replaced.
func (u *Txn) HasRead(database int, name []byte) bool {
	if v := u.used[txnKey{database, string(name)}]; v != nil {
		return !v.written
	}
	_, read := u.snapshot[u.manager.keyOf(database, name)]
	return read
}

// reportWrites tells the trackers about a committed transaction.
func (u *Txn) reportWrites() {
	m, s := u.manager, u.manager.trackers
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range u.order {
		switch {
		case !v.written, v.database == flushDatabase && headerOf(v.now).flushing:
		case v.database == flushDatabase && u.flushes:
			s.reportTenant(v.key.Tenant, (*Tracker).reportAll)
		default:
			m.reportKey(v.key)
		}
	}
}
