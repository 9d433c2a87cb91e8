// Package inflight keeps the sessions of running requests alive, and ends their long-lived connections at a logout.
package inflight

import (
	"context"
	"errors"
	"time"

	"klatch/internal/concurrency/task"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
)

// Keeper tracks the requests and the watches of all tenants of a node. It is safe for concurrent use.
type Keeper struct {
	sessions *table.Sessions
	parts    [16]shard // requests pick a shard at random to reduce lock contention
	watches  task.Group
}

// NewKeeper returns a Keeper, which the caller must close.
func NewKeeper(sessions *table.Sessions) *Keeper { return &Keeper{sessions: sessions} }

// Close ends the watches, and waits for them.
func (k *Keeper) Close() {
	k.sessions.StopWatches()
	k.watches.Close()
}

// Touch records an access to a session at now.
func (k *Keeper) Touch(session *table.Entry, now time.Time) { k.sessions.Touches.Touch(session, now) }

// KeepAlive is like Touch, but only if the session is about to expire.
func (k *Keeper) KeepAlive(session *table.Entry, now time.Time) {
	k.sessions.Touches.KeepAlive(session, now)
}

// KeepLatestAlive is like KeepAlive for the latest revision, whose idle timeout another request may have shortened. If
// that is not cached, it is read in the background.
func (k *Keeper) KeepLatestAlive(t *Tracking, base *table.Entry, now time.Time) {
	if entry, ok := k.sessions.Handle.Peek(base.Value.Key); ok {
		k.sessions.Touches.KeepAlive(entry, now)
		return
	}
	if t.ended.Load() == base {
		return
	}
	k.Background(table.TickEvery, func(ctx context.Context) {
		entry, err := k.sessions.Read(ctx, base.Value.Key, record.Local)
		switch {
		case errors.Is(err, rules.ErrNotFound), err == nil && !entry.Value.IsLive():
			t.ended.Store(base)
		case err == nil:
			k.sessions.Touches.KeepAlive(entry, now)
		}
	})
}

// Background runs do asynchronously, to keep a session alive. It returns false if too many such tasks are running or
// the node is closed.
func (k *Keeper) Background(within time.Duration, do func(context.Context)) bool {
	return k.sessions.Touches.Writers.Try(within, do)
}
