package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

const (
	// touchTimeout bounds the write of an access time.
	touchTimeout = time.Second
	// maxPendingTouches limits the access times buffered for a retry. Further ones are dropped, so their sessions may
	// expire early unless they are read again.
	maxPendingTouches = 1 << 16
	// flushTimeout bounds the final flush of pending access times on Close.
	flushTimeout = 2 * time.Second
)

// touches writes the access times of sessions in the background. It is best effort: a touch that fails or finds no
// writer is retried by the session's next read.
type touches struct {
	sessions *sessionTable
	writers  *pool
	pending  pendingTouches
}

// use describes a read, a lock or a save of a session. The fields are as in LoadOptions.
type use struct {
	passive  bool
	byCookie bool
	proof    string
}

// isFirstReturn reports whether u shows that the visitor of r has kept the cookie, which lifts the cap on the idle
// timeout. The request that has created r shows nothing, however often it reads, locks or saves.
func (u use) isFirstReturn(r *rules.Revision) bool {
	return r.Unvisited() && (!u.passive || u.byCookie) && rules.AccessTo(r, 0, u.proof) != rules.MayBind
}

// note records a use at now.
func (t *touches) note(entry *storedRevision, u use, now time.Time) {
	r := entry.Value
	returned := u.isFirstReturn(r)
	switch {
	case u.passive && returned:
		// Lift the cap, but keep the access time: Django counts a session's lifetime from its last save.
		t.writeLater(entry, r.LastAccess)
	case u.passive:
	case r.Unvisited() && !returned &&
		t.sessions.records.Skew.Latest(now).Sub(r.LastAccess) <= r.EffectiveIdle()/rules.IdleTolerance:
		// This request has just created the session. A touch is not due yet, and would lift the cap.
	default:
		t.touch(entry, now)
	}
}

// touch records an access at now. It writes asynchronously, and only if the stored access time is not recent.
func (t *touches) touch(entry *storedRevision, now time.Time) {
	t.writeLater(entry, t.sessions.records.Skew.Latest(now))
}

// writeLater calls write in the background, if a touch is due.
func (t *touches) writeLater(entry *storedRevision, now time.Time) {
	unclaim, due := entry.Value.ClaimTouch(now)
	if !due {
		return
	}
	key := entry.Value.Key
	if !t.writers.try(touchTimeout, func(ctx context.Context) {
		_ = t.write(ctx, key, entry, unclaim, now) // on failure, the next read or Close retries
	}) {
		unclaim()
		t.pending.add(key, now)
	}
}

// keepAlive is like touch, but only if the session is about to expire.
func (t *touches) keepAlive(entry *storedRevision, now time.Time) {
	latest := t.sessions.records.Skew.Latest(now)
	if end, ok := entry.Value.Deadline(); ok && end.Sub(latest) < entry.Value.EffectiveIdle()/4+2*TickEvery {
		t.touch(entry, now)
	}
}

// write stores now as the session's access time. It retries on conflict, unless the other writer also recorded an
// access. On a store error it calls unclaim, obtained from ClaimTouch, so that the next read retries. If entry and
// unclaim are nil, it first reads the session and claims the touch.
func (t *touches) write(
	ctx context.Context, key proto.Key, entry *storedRevision, unclaim func(), now time.Time,
) error {
	err := record.Retry(ctx, func(level record.Level) (err error) {
		if newer := t.sessions.table.Newer(key, entry); newer != nil && newer.Value.Covers(now) {
			return nil // a save has recorded the access
		}
		if level == Latest || entry == nil {
			if entry, err = t.sessions.read(ctx, key, Latest); err != nil {
				return err
			}
			var due bool
			unclaim, due = entry.Value.ClaimTouch(now)
			if !due {
				return nil
			}
		} else if entry.Value.Recorded.Load() {
			return record.ErrStale
		}
		next := t.sessions.rules().NextRecord(entry.Value)
		next.LastAccess = rules.Later(next.LastAccess, now)
		next.FirstIdle = 0
		touched := proto.Touched{Key: key, Version: next.Version}
		_, err = t.sessions.rewrite(ctx, entry, next, touched)
		return err
	})
	if err == nil || errors.Is(err, rules.ErrGone) || errors.Is(err, rules.ErrNotFound) {
		t.pending.remove(key)
		return nil
	}
	if unclaim != nil {
		unclaim()
	}
	t.pending.add(key, now)
	return err
}

// close makes a final attempt to write the pending access times, stopping at the first error.
func (t *touches) close() error {
	t.writers.Close()
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for key, at := range t.pending.all() {
		if err := t.write(ctx, key, nil, nil, at); err != nil {
			return fmt.Errorf("%d sessions may expire early, because their last access could not be written: %w",
				len(t.pending.all()), err)
		}
	}
	return nil
}

// pendingTouches buffers access times that could not be written yet. The zero value is ready to use.
type pendingTouches struct {
	mu sync.Mutex // guards at
	at map[proto.Key]time.Time
}

func (p *pendingTouches) add(key proto.Key, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at == nil {
		p.at = map[proto.Key]time.Time{}
	}
	if known, ok := p.at[key]; ok || len(p.at) < maxPendingTouches {
		p.at[key] = rules.Later(known, at)
	}
}

func (p *pendingTouches) remove(key proto.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.at, key)
}

func (p *pendingTouches) all() map[proto.Key]time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.at)
}
