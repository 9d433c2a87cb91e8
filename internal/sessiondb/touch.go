package sessiondb

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

const (
	// touchTimeout bounds the write of an access time.
	touchTimeout = time.Second
	// maxWorking limits concurrent background tasks, and is reached only when the store is very slow. Excess tasks are
	// skipped; a skipped touch, for example, is retried by the session's next read.
	maxWorking = 1024
)

// touch records an access at now. It writes asynchronously, and only if the stored access time is not recent.
func (m *Manager) touch(entry *storedRevision, now time.Time) {
	unclaim, due := entry.Value.claimTouch(now)
	if !due {
		return
	}
	key := entry.Value.key
	if !m.Background(touchTimeout, func(ctx context.Context) {
		_ = m.writeTouch(ctx, key, entry, unclaim, now) // on failure, the next read or Close retries
	}) {
		unclaim()
		m.pendingTouches.add(key, now)
	}
}

// touchedSince returns the cached revision if only touches separate it from base, and otherwise nil. A request's save
// often races with its own touch.
func (m *Manager) touchedSince(key proto.Key, base *storedRevision) *storedRevision {
	newer := m.table.Newer(key, base)
	if newer == nil || newer.Value.Changed != base.Value.Changed {
		return nil
	}
	if base.Value.Lease != nil || newer.Value.Lease != nil || newer.Value.End != nil {
		return nil
	}
	return newer
}

// Background runs do asynchronously. It returns false if too many tasks are running or the manager is closed.
func (m *Manager) Background(within time.Duration, do func(context.Context)) bool {
	return m.tasks.Try(m.working, within, do)
}

// writeTouch stores now as the session's access time. It retries on conflict, unless the other writer also recorded an
// access. On a store error it calls unclaim, obtained from claimTouch, so that the next read retries. If entry and
// unclaim are nil, it first reads the session and claims the touch.
func (m *Manager) writeTouch(
	ctx context.Context, key proto.Key, entry *storedRevision, unclaim func(), now time.Time,
) error {
	err := record.Retry(ctx, func(level record.Level) (err error) {
		if newer := m.table.Newer(key, entry); newer != nil && newer.Value.covers(now) {
			return nil // a save has recorded the access
		}
		if level == Latest || entry == nil {
			if entry, err = m.read(ctx, key, Latest); err != nil {
				return err
			}
			var due bool
			unclaim, due = entry.Value.claimTouch(now)
			if !due {
				return nil
			}
		} else if entry.Value.recorded.Load() {
			return record.ErrStale
		}
		next := m.nextRecord(entry)
		next.LastAccess = later(next.LastAccess, now)
		next.FirstIdle = 0
		touched := proto.Touched{Key: key, Version: next.Version}
		_, err = m.rewrite(ctx, entry, next, touched)
		return err
	})
	if err == nil || errors.Is(err, ErrGone) || errors.Is(err, ErrNotFound) {
		m.pendingTouches.remove(key)
		return nil
	}
	if unclaim != nil {
		unclaim()
	}
	m.pendingTouches.add(key, now)
	return err
}
