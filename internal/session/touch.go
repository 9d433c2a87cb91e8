package session

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record/near"
	"klatch/proto"
	"klatch/store"
)

const (
	// touchTimeout limits how long the write of one last access may take.
	touchTimeout = time.Second
	// maxWorking limits the background tasks. Only a very slow store leads to so many. Further tasks are then skipped. For
	// example, the next read of a session writes its last access instead.
	maxWorking = 1024
)

// touch records that a request has used the session at now. It writes in the background, and only if the store has no recent
// access.
func (m *Manager) touch(key proto.Key, copy *near.Copy[*revision], now time.Time) {
	unclaim, due := copy.Value.claimTouch(now)
	if !due {
		return
	}
	if !m.background(touchTimeout, func(ctx context.Context) {
		// If the write fails, the next read of the session or Close tries again.
		if m.writeTouch(ctx, key, copy, unclaim, now) == nil {
			m.Users().repair(ctx, copy.Value)
		}
	}) {
		unclaim()
		m.pendingTouches.add(key, now)
	}
}

// background runs a task that no request waits for. It returns false if too many are running or the manager is closed.
func (m *Manager) background(within time.Duration, do func(context.Context)) bool {
	return m.tasks.Try(m.working, within, do)
}

// writeTouch writes that a session was used at now. The caller gets unclaim from claimTouch. If another writer comes first,
// writeTouch tries again, unless the other writer has recorded an access too. If the store fails, writeTouch calls unclaim, so
// that the next read tries again.
func (m *Manager) writeTouch(ctx context.Context, key proto.Key, copy *near.Copy[*revision], unclaim func(), now time.Time) (failed error) {
	defer func() {
		if failed == nil {
			m.pendingTouches.remove(key)
		} else {
			m.pendingTouches.add(key, now)
		}
	}()
	for outdated := copy.Value.recorded.Load(); ; outdated = false {
		err := store.ErrConflict
		if !outdated {
			next := m.nextRecord(copy)
			next.LastAccess, next.FirstIdle = later(next.LastAccess, now), 0
			_, err = m.write(ctx, key, copy, next, proto.Touched{Key: key})
		}
		switch {
		case err == nil, errors.Is(err, ErrGone):
			return nil
		case !errors.Is(err, store.ErrConflict):
			unclaim()
			return err
		}
		newest, err := m.get(ctx, key, m.latest())
		if errors.Is(err, ErrNotFound) {
			return nil
		}
		if err != nil {
			unclaim()
			return err
		}
		copy = newest
		var due bool
		if unclaim, due = copy.Value.claimTouch(now); !due {
			return nil
		}
	}
}
