package session

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record"
	"klatch/proto"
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
func (m *Manager) touch(key proto.Key, copy *record.Entry[*revision], now time.Time) {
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
func (m *Manager) writeTouch(
	ctx context.Context, key proto.Key, copy *record.Entry[*revision], unclaim func(), now time.Time,
) (failed error) {
	defer func() {
		if failed == nil {
			m.pendingTouches.remove(key)
		} else {
			m.pendingTouches.add(key, now)
		}
	}()
	err := record.Retry(ctx, func(level record.Level) (err error) {
		if level == record.Latest {
			if copy, err = m.get(ctx, key, m.latest()); err != nil {
				return err
			}
			var due bool
			if unclaim, due = copy.Value.claimTouch(now); !due {
				return nil
			}
		} else if copy.Value.recorded.Load() {
			return record.ErrStale
		}
		next := m.nextRecord(copy)
		next.LastAccess, next.FirstIdle = later(next.LastAccess, now), 0
		_, err = m.write(ctx, key, copy, next, proto.Touched{Key: key})
		return err
	})
	if err == nil || errors.Is(err, ErrGone) || errors.Is(err, ErrNotFound) {
		return nil
	}
	unclaim()
	return err
}
