package sessiondb

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"klatch/internal/concurrency/task"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

const (
	// watchEvery is the longest interval between two checks of a watched session. It bounds the delay after a lost
	// invalidation. A check reads the near cache, or the store while the node may be missing invalidations.
	watchEvery = 15 * time.Second
	// watchGrace is how long the checks may fail before a watch ends. A short store outage should not disconnect all
	// clients, but a node that is isolated from the store and its peers must not ignore a logout forever.
	watchGrace = time.Minute
)

// GoWatch runs watch in a goroutine that Close waits for. [Manager.StopWatches] calls stop, which must make watch
// return. If the watches have already been stopped, GoWatch only calls stop.
func (m *Manager) GoWatch(stop, watch func()) {
	detach := context.AfterFunc(m.sessions.watches.closing, stop)
	started := m.sessions.watches.closing.Err() == nil && m.sessions.watches.running.Go(func() {
		defer detach()
		watch()
	})
	if !started {
		stop()
	}
}

// Watch waits until a session ends or ctx is done, and returns the reason. s is a recent view of it. Unless passive is
// set, Watch keeps the session from reaching its idle timeout.
func (m *Manager) Watch(ctx context.Context, id string, s *Session, passive bool) error {
	known := s.baseRecord()
	keys := []proto.Key{m.key(id), proto.TenantEpochKey(m.tenant)}
	if known.User != "" {
		keys = append(keys, m.Users().key(known.User)) // for LogoutUser
	}
	woken := make(chan struct{}, 1)
	m.sessions.watches.add(keys, woken)
	defer m.sessions.watches.remove(keys, woken)
	var failing time.Time // when the checks began to fail; zero if the last check succeeded
	for {
		entry, err := m.sessions.read(ctx, keys[0], record.Session)
		now := m.records.Now()
		switch {
		case errors.Is(err, rules.ErrNotFound), err == nil && entry.Value.Nonce != known.Nonce:
			return rules.ErrGone
		case err == nil && !entry.Value.IsLive():
			return rules.ErrReplaced
		case err == nil:
			known = entry.Value.Session
			failing = time.Time{}
			if !passive {
				m.sessions.touches.touch(entry, now)
			}
		case failing.IsZero():
			failing = now
		case now.Sub(failing) >= watchGrace:
			return err
		}
		pause := watchPause(known, m.records.Skew.Now().Earliest)
		if pause <= 0 && err != nil { // the store is failing, but the absolute timeout is known to have passed
			return rules.ErrGone
		}
		select {
		case <-woken:
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// watchPause returns the time until the next check of a session. Jitter spreads the checks of clients that connected
// together.
func watchPause(s *proto.Session, now time.Time) time.Duration {
	pause := watchEvery
	if s.Idle > 0 {
		pause = min(pause, s.Idle/4)
	}
	pause -= rand.N(pause / 4)
	if s.Absolute > 0 {
		pause = min(pause, s.LoggedIn().Add(s.Absolute).Sub(now))
	}
	return pause
}

// StopWatches ends all current and future watches of all tenants, so that streaming handlers return. The
// node calls it before it waits for requests in flight.
func (m *Manager) StopWatches() { m.sessions.watches.stop() }

// watches routes invalidations to the watches of a node. A wakeup only makes a watch check its session early.
//
// The event log would serve too, but it buffers events for each subscriber, and offers each event to all of them.
type watches struct {
	closing context.Context
	stop    context.CancelFunc
	running task.Group

	mu    sync.Mutex // guards byKey
	byKey map[proto.Key]map[chan<- struct{}]bool
}

func newWatches() *watches {
	closing, cancel := context.WithCancel(context.Background())
	return &watches{closing: closing, stop: cancel, byKey: map[proto.Key]map[chan<- struct{}]bool{}}
}

// close ends the watches and waits for them.
func (w *watches) close() {
	w.stop()
	w.running.Close()
}

func (w *watches) add(keys []proto.Key, woken chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		if w.byKey[key] == nil {
			w.byKey[key] = map[chan<- struct{}]bool{}
		}
		w.byKey[key][woken] = true
	}
}

func (w *watches) remove(keys []proto.Key, woken chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		delete(w.byKey[key], woken)
		if len(w.byKey[key]) == 0 {
			delete(w.byKey, key)
		}
	}
}

// wake wakes the watches of a session, a user or an epoch. Call it after the near cache has been updated.
func (w *watches) wake(key proto.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for woken := range w.byKey[key] {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
}
