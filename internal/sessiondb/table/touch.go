package table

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
	// TickEvery is the keep-alive interval for the sessions of in-flight requests. It is well below the minimum idle
	// timeout of one second.
	TickEvery = 500 * time.Millisecond
	// touchTimeout bounds the write of an access time.
	touchTimeout = time.Second
	// maxPendingTouches limits the access times buffered for a retry. Further ones are dropped, so their sessions may
	// expire early unless they are read again.
	maxPendingTouches = 1 << 16
	// flushTimeout bounds the final flush of pending access times on Close.
	flushTimeout = 2 * time.Second
)

// Touches writes the access times of sessions in the background. It is best effort: a touch that fails or finds no
// writer is retried by the session's next read.
type Touches struct {
	sessions *Sessions
	Writers  *Pool
	pending  pendingTouches
}

// Use describes a read, a lock or a save of a session. The fields are as in sessiondb.LoadOptions.
type Use struct {
	Passive  bool
	ByCookie bool
	Proof    string
}

// IsFirstReturn reports whether u shows that the visitor of r has kept the cookie, which lifts the cap on the idle
// timeout. The request that has created r shows nothing, however often it reads, locks or saves.
func (u Use) IsFirstReturn(r *rules.Revision) bool {
	return r.Unvisited() && (!u.Passive || u.ByCookie) && rules.AccessTo(r, 0, u.Proof) != rules.MayBind
}

// Note records a use at now.
func (t *Touches) Note(entry *Entry, u Use, now time.Time) {
	r := entry.Value
	returned := u.IsFirstReturn(r)
	switch {
	case u.Passive && returned:
		// Lift the cap, but keep the access time: Django counts a session's lifetime from its last save.
		t.writeLater(entry, r.LastAccess)
	case u.Passive:
	case r.Unvisited() && !returned &&
		t.sessions.records.Skew.Latest(now).Sub(r.LastAccess) <= r.EffectiveIdle()/rules.IdleTolerance:
		// This request has just created the session. A touch is not due yet, and would lift the cap.
	default:
		t.Touch(entry, now)
	}
}

// Touch records an access at now. It writes asynchronously, and only if the stored access time is not recent.
func (t *Touches) Touch(entry *Entry, now time.Time) {
	t.writeLater(entry, t.sessions.records.Skew.Latest(now))
}

// writeLater calls write in the background, if a touch is due.
func (t *Touches) writeLater(entry *Entry, now time.Time) {
	unclaim, due := entry.Value.ClaimTouch(now)
	if !due {
		return
	}
	key := entry.Value.Key
	if !t.Writers.Try(touchTimeout, func(ctx context.Context) {
		_ = t.write(ctx, key, entry, unclaim, now) // on failure, the next read or Close retries
	}) {
		unclaim()
		t.pending.add(key, now)
	}
}

// KeepAlive is like Touch, but only if the session is about to expire.
func (t *Touches) KeepAlive(entry *Entry, now time.Time) {
	latest := t.sessions.records.Skew.Latest(now)
	if end, ok := entry.Value.Deadline(); ok && end.Sub(latest) < entry.Value.EffectiveIdle()/4+2*TickEvery {
		t.Touch(entry, now)
	}
}

// write stores now as the session's access time. It retries on conflict, unless the other writer also recorded an
// access. On a store error it calls unclaim, obtained from ClaimTouch, so that the next read retries. If entry and
// unclaim are nil, it first reads the session and claims the touch.
func (t *Touches) write(
	ctx context.Context, key proto.Key, entry *Entry, unclaim func(), now time.Time,
) error {
	err := record.Retry(ctx, func(level record.Level) (err error) {
		if newer := t.sessions.Handle.Newer(key, entry); newer != nil && newer.Value.Covers(now) {
			return nil // a save has recorded the access
		}
		if level == record.Latest || entry == nil {
			if entry, err = t.sessions.Read(ctx, key, record.Latest); err != nil {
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
		next := t.sessions.Rules().NextRecord(entry.Value)
		next.LastAccess = rules.Later(next.LastAccess, now)
		next.FirstIdle = 0
		touched := proto.Touched{Key: key, Version: next.Version}
		_, err = t.sessions.Rewrite(ctx, entry, next, touched)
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

// Close makes a final attempt to write the pending access times, stopping at the first error.
func (t *Touches) Close() error {
	t.Writers.Close()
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
