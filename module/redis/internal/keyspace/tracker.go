package keyspace

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// trackingShare is how many times larger record.Options.InUseBytes is than the memory for tracked keys.
	trackingShare = 2
	// maxTrackingBytes caps that memory, and with it the work of reporting all keys at once.
	maxTrackingBytes = 64 << 20
	// trackedKeyBytes is the memory of a tracked key and its timer, without its name.
	trackedKeyBytes = 768
	// readerBytes is what each reader adds, besides the name again. It includes the invalidation, so that those of a
	// full table fit in the clients' queues.
	readerBytes = 256
	// recheckInterval is how soon a key is reported if it may change without an invalidation.
	recheckInterval = 250 * time.Millisecond
)

// Tracker reports the keys that have become stale in one client's cache, whichever node has changed them. It may also
// report a key that has not changed. It is safe for concurrent use.
type Tracker struct {
	manager    *Manager
	invalidate func(name string)
	keys       list.List // of *trackedKey
}

// NewTracker returns a Tracker, which the caller must close. invalidate must neither block nor use the Tracker.
func (m *Manager) NewTracker(invalidate func(name string)) *Tracker {
	t := &Tracker{manager: m, invalidate: invalidate}
	table := m.tracking
	table.mu.Lock()
	defer table.mu.Unlock()
	if !table.used.Swap(true) {
		barriers := m.records.Stats().Barriers
		m.tasks.Go(func() { m.reportMissedChanges(barriers) })
	}
	table.trackers[t] = true
	return t
}

// Close ends the reports.
func (t *Tracker) Close() {
	table := t.manager.tracking
	table.mu.Lock()
	defer table.mu.Unlock()
	delete(table.trackers, t)
	for t.keys.Len() > 0 {
		k := t.keys.Remove(t.keys.Front()).(*trackedKey)
		delete(k.readers, t)
		if len(k.readers) == 0 {
			table.drop(k)
		}
	}
}

// Get is like [Txn.Get] or, if u is nil, [Manager.Get]. The Tracker reports the key once when the result becomes stale,
// which may be before Get returns.
func (t *Tracker) Get(ctx context.Context, u *Txn, database int, name []byte) (v *Value, err error) {
	m := t.manager
	key := m.keyOf(database, name)
	added := m.tracking.add(t, key, name) // first, so that no change can slip in after the read
	if u == nil {
		v, err = m.Get(ctx, database, name)
	} else {
		if _, read := u.readEarlier(key); added && (read || u.used[txnKey{database, string(name)}] != nil) {
			t.invalidate(string(name)) // the transaction has read the key while it was not tracked
		}
		v, err = u.Get(database, name)
	}
	now := m.records.Now()
	if v != nil && !v.Expires.IsZero() {
		m.tracking.reportAt(key, now, v.Expires)
	}
	if m.table.Unsettled(key, now) {
		m.tracking.reportAt(key, now, now.Add(recheckInterval))
	}
	return v, err
}

// reportMissedChanges reports all keys whenever the near cache cannot be trusted either: after a staleness barrier, and
// while the node is out of sync. barriers is their count so far. It returns when the manager is closed.
func (m *Manager) reportMissedChanges(barriers uint64) {
	for clock.Sleep(m.life, recheckInterval) == nil {
		previous := barriers
		barriers = m.records.Stats().Barriers
		if barriers != previous || !m.records.InSync(m.records.Now().Add(recheckInterval)) {
			m.tracking.reportAll(func(*Tracker) bool { return true })
		}
	}
}

// trackingTable holds the keys that a node's clients may have cached. It keeps their names, because an invalidation
// from a peer has only a record ID. It is safe for concurrent use.
type trackingTable struct {
	used      atomic.Bool // there has been a Tracker; until then, writes skip the lock
	maxBytes  int
	deadlines clock.Deadlines[proto.Key]

	mu       sync.Mutex // guards the fields below, each trackedKey, and Tracker.keys
	keys     map[proto.Key]*trackedKey
	trackers map[*Tracker]bool
	bytes    int
}

type trackedKey struct {
	key     proto.Key
	name    string
	readers map[*Tracker]*list.Element // of Tracker.keys
	bytes   int                        // includes former readers, because a map never shrinks
}

func newTrackingTable(inUseBytes int64) *trackingTable {
	table := &trackingTable{
		maxBytes: int(min(inUseBytes/trackingShare, maxTrackingBytes)),
		keys:     map[proto.Key]*trackedKey{},
		trackers: map[*Tracker]bool{},
	}
	table.deadlines.Limit = table.maxBytes / trackedKeyBytes // enough for every key
	return table
}

// add makes t a reader of a key, unless it is one already. As in Redis, a full table reports random keys to make room.
func (table *trackingTable) add(t *Tracker, key proto.Key, name []byte) (added bool) {
	table.mu.Lock()
	defer table.mu.Unlock()
	k := table.keys[key]
	if k == nil {
		k = &trackedKey{key, string(name), map[*Tracker]*list.Element{}, trackedKeyBytes + len(name)}
		table.keys[key] = k
		table.bytes += k.bytes
	} else if k.readers[t] != nil {
		return false
	}
	k.readers[t] = t.keys.PushBack(k)
	k.bytes += readerBytes + len(name)
	table.bytes += readerBytes + len(name)
	for table.bytes > table.maxBytes {
		for _, victim := range table.keys {
			table.drop(victim)
			break
		}
	}
	return true
}

// drop reports a key to its readers, and forgets it. The caller holds the lock.
func (table *trackingTable) drop(k *trackedKey) {
	for t, element := range k.readers {
		t.keys.Remove(element)
		t.invalidate(k.name)
	}
	delete(table.keys, k.key)
	table.deadlines.Cancel(k.key)
	table.bytes -= k.bytes
}

// report reports the keys that depend on a record. For the header of a database, those are all of its tenant's.
func (table *trackingTable) report(key proto.Key) {
	if !table.used.Load() {
		return
	}
	if slices.Contains(flushIDs[:], key.ID) {
		table.reportAll(func(t *Tracker) bool { return t.manager.Space() == key.Tenant })
		return
	}
	table.mu.Lock()
	defer table.mu.Unlock()
	if k := table.keys[key]; k != nil {
		table.drop(k)
	}
}

// reportAt reports a key at the given time at the latest, if it is still tracked.
func (table *trackingTable) reportAt(key proto.Key, now, at time.Time) {
	table.mu.Lock()
	defer table.mu.Unlock()
	if table.keys[key] != nil {
		table.deadlines.Set(key, now, at, table.report)
	}
}

// reportAll reports every key of some trackers. It does so by name, although the protocol has a message for all keys,
// because rueidisaside gives up its locks on that one, and can deadlock.
func (table *trackingTable) reportAll(selected func(*Tracker) bool) {
	table.mu.Lock()
	defer table.mu.Unlock()
	for t := range table.trackers {
		if !selected(t) {
			continue
		}
		for left := t.keys.Len(); left > 0 && t.keys.Len() > 0; left-- { // new keys go to the back
			table.drop(t.keys.Front().Value.(*trackedKey))
			table.mu.Unlock() // every write needs the lock, and a full table takes about 100 ms
			table.mu.Lock()
		}
	}
}
