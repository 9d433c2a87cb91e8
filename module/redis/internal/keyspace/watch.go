package keyspace

import (
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// watchers holds the callbacks registered for key changes.
type watchers struct {
	start func()       // starts notifyWhileOutOfSync for the first watcher or tracker
	count atomic.Int64 // lets notify skip the lock when there are no watchers
	mu    sync.Mutex   // guards all
	all   map[proto.Key]map[*func()]bool
}

// Watch calls changed whenever the key is modified on any node, until stop is called. changed must not block.
func (m *Manager) Watch(database int, name []byte, changed func()) (stop func()) {
	return m.watchers.add(m.keyOf(database, name), changed)
}

// syncCheckEvery is how often notifyWhileOutOfSync checks whether invalidations may be missing.
const syncCheckEvery = 250 * time.Millisecond

// notifyWhileOutOfSync periodically calls missedChanges while invalidations may be missing. Otherwise client-side
// caches would stay stale for the duration of a network partition. It returns when the manager is closed.
func (m *Manager) notifyWhileOutOfSync() {
	for clock.Sleep(m.life, syncCheckEvery) == nil {
		if !m.records.InSync(m.records.Now().Add(syncCheckEvery)) {
			m.missedChanges()
		}
	}
}

func (w *watchers) add(key proto.Key, changed func()) (stop func()) {
	w.start()
	w.count.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all[key] == nil {
		w.all[key] = map[*func()]bool{}
	}
	w.all[key][&changed] = true
	return func() {
		w.count.Add(-1)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all[key], &changed)
		if len(w.all[key]) == 0 {
			delete(w.all, key)
		}
	}
}

// notify calls the watchers of key.
func (w *watchers) notify(key proto.Key) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for changed := range w.all[key] {
		(*changed)()
	}
}

// notifyAll calls every watcher, for when changes may have been missed.
func (w *watchers) notifyAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, functions := range w.all {
		for changed := range functions {
			(*changed)()
		}
	}
}
