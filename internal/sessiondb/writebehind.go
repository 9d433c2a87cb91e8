package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxWriteBehind limits the number of sessions with pending changes. Beyond it, commits are synchronous.
	maxWriteBehind = 4096
	// savePause is the retry interval while the store is unavailable.
	savePause = 250 * time.Millisecond
)

// writeBehind holds committed changes that have not been written to the store yet.
type writeBehind struct {
	closing context.Context // canceled on shutdown, after which each change gets one final attempt
	close   context.CancelFunc
	lost    atomic.Uint64 // number of lost batches

	mu       sync.Mutex // guards sessions
	sessions map[proto.Key]*backlog
}

func newWriteBehind() writeBehind {
	closing, cancel := context.WithCancel(context.Background())
	return writeBehind{closing: closing, close: cancel, sessions: map[proto.Key]*backlog{}}
}

// backlog holds one session's pending changes. A single goroutine writes them, preserving their order.
type backlog struct {
	saving  *batch // being written; nil before the first write
	waiting *batch // written next; accumulates new commits
}

// batch is a set of changes that are saved in one write.
type batch struct {
	changes changes
	extends bool          // at least one commit was not passive, so the save resets the idle timeout
	done    chan struct{} // closed when the changes are saved or lost
	version proto.Version // the session version that includes these changes; set before done is closed
	dropped atomic.Bool   // the changes must not be saved or made visible
}

func newBatch() *batch { return &batch{changes: changes{}, done: make(chan struct{})} }

// all returns the pending batches in order. A nil backlog has none.
func (b *backlog) all() []*batch {
	switch {
	case b == nil:
		return nil
	case b.saving == nil:
		return []*batch{b.waiting}
	}
	return []*batch{b.saving, b.waiting}
}

// settledIn reports whether a view at version should skip the batch, because it already includes the changes or they
// were lost.
func (b *batch) settledIn(version proto.Version) bool {
	select {
	case <-b.done:
		return b.version <= version
	default:
		return b.dropped.Load()
	}
}

// last returns the batch with the latest change.
func (b *backlog) last() *batch {
	if len(b.waiting.changes) == 0 {
		return b.saving
	}
	return b.waiting
}

// enqueueCommit queues a view's changes for write-behind and applies them to the view. It returns false if the commit
// must be synchronous.
func (m *Manager) enqueueCommit(ctx context.Context, s *Session, opts CommitOptions) (queued bool, err error) {
	if !m.settings.WriteBehind || s.lease != nil ||
		s.timeouts != (timeouts{}) || opts.IfMatch != 0 || opts.Lease != 0 ||
		cmp.Or(opts.Conflict, m.settings.Conflict) != Merge {
		return false, nil
	}
	if graceOpen(s.record, m.records.Now()) || m.Rotated(ctx, s) {
		return false, nil // the store must order the saves around a login
	}
	next := s.record.Clone()
	if !s.changes.applyTo(next) {
		return false, nil // a no-op against the cache; Commit must compare with the store
	}
	if err := checkAttributes(next.Attributes); err != nil {
		return false, err
	}
	if err := m.checkSize(len(next.Encode())); err != nil {
		return false, err
	}
	w := &m.writeBehind
	key := s.base.Value.key
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.sessions[key]
	if b == nil {
		b = &backlog{waiting: newBatch()}
		if len(w.sessions) >= maxWriteBehind || !m.tasks.Go(func() { m.saveBacklog(key, b) }) {
			return false, nil
		}
		w.sessions[key] = b
	}
	b.waiting.changes.add(s.changes)
	b.waiting.extends = b.waiting.extends || !opts.Passive
	s.record = next
	s.edit = edit{}
	return true, nil
}

// awaitWriteBehind waits until the changes currently queued for a session are written. It must precede any write that
// bypasses the queue, or the older queued changes would overwrite it. A lease holder must not call it, because
// write-behind waits for the lease.
func (m *Manager) awaitWriteBehind(ctx context.Context, key proto.Key, wait time.Duration) error {
	if !m.settings.WriteBehind {
		return nil
	}
	m.writeBehind.mu.Lock()
	b := m.writeBehind.sessions[key]
	if b == nil {
		m.writeBehind.mu.Unlock()
		return nil
	}
	last := b.last()
	m.writeBehind.mu.Unlock()
	// A negative wait means not to wait for a lock, but the request must still wait briefly for its own earlier
	// changes.
	timeout := time.NewTimer(max(cmp.Or(wait, m.settings.LeaseWait), savePause))
	defer timeout.Stop()
	select {
	case <-last.done:
		return nil
	case <-timeout.C:
		return fmt.Errorf("%w: earlier changes are not saved yet", ErrLocked)
	case <-m.locks.queues.stopped:
		return errLeaving
	case <-ctx.Done():
		return fmt.Errorf("%w: waiting to flush earlier session changes: %w",
			store.ErrUnavailable, context.Cause(ctx))
	}
}

// saveBacklog drains one session's backlog.
func (m *Manager) saveBacklog(key proto.Key, b *backlog) {
	for {
		made := m.writeBehind.next(key, b)
		if made == nil {
			return
		}
		version, err := m.saveChanges(key, made)
		if err != nil && !errors.Is(err, ErrGone) && !errors.Is(err, ErrNotFound) {
			m.writeBehind.lost.Add(1)
		}
		made.version = version
		close(made.done)
	}
}

// next returns the changes to write next. If there are none, it removes the backlog and returns nil.
func (w *writeBehind) next(key proto.Key, b *backlog) *batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(b.waiting.changes) == 0 {
		delete(w.sessions, key)
		return nil
	}
	b.saving = b.waiting
	b.waiting = newBatch()
	return b.saving
}

// DiscardUnsaved drops the pending write-behind changes of all tenants. Call it after a restore, since they apply to
// the replaced records.
func (m *Manager) DiscardUnsaved() {
	w := &m.writeBehind
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range w.sessions {
		if b.saving != nil {
			b.saving.dropped.Store(true)
		} else {
			b.saving = b.waiting // backlog.last must return a batch whose done channel gets closed
		}
		close(b.waiting.done)
		b.waiting = newBatch()
	}
}

// unsaved returns a session's pending batches. A reader must call it before reading the session and pass the result to
// overlay, or it could miss changes that are flushed during the read.
func (w *writeBehind) unsaved(key proto.Key) []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sessions[key].all()
}

// overlay applies pending changes to a view. before is the result of unsaved.
func (w *writeBehind) overlay(s *Session, before []*batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, made := range w.sessions[s.base.Value.key].all() {
		if !slices.Contains(before, made) {
			before = append(before, made)
		}
	}
	if len(before) == 0 {
		return
	}
	s.record = s.record.Clone()
	for _, made := range before {
		if !made.settledIn(s.base.Value.Version) {
			made.changes.applyTo(s.record)
		}
	}
}

// count returns the number of sessions with pending changes.
func (w *writeBehind) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.sessions)
}

// saveChanges merges a batch into the latest revision. It retries while the store is unavailable or the session is
// locked.
func (m *Manager) saveChanges(key proto.Key, made *batch) (saved proto.Version, err error) {
	var attempt *proto.Session // the record from the last attempt
	var base proto.Version     // its version before the write
	var lost []proto.Write     // ambiguous writes
	pending := maps.Clone(made.changes)
	mutate := func(next *proto.Session) (edit, error) {
		if made.dropped.Load() {
			return edit{}, ErrGone
		}
		for _, write := range lost {
			if slices.Contains(next.Writes, write) {
				return edit{}, nil // an earlier attempt was applied; do not repeat additions
			}
		}
		attempt = next
		base = next.Version
		return edit{changes: pending}, nil
	}
	for evenLocked, repinned := false, false; ; {
		saved, err := m.saveOnce(key, !made.extends, evenLocked, mutate)
		if errors.Is(err, ErrOutcomeUnknown) && attempt != nil && attempt.Version != base {
			lost = append(lost, proto.Write{Version: attempt.Version, Writer: attempt.Writer})
		}
		if conflict, ok := errors.AsType[*ConflictError](err); ok {
			delete(pending, conflict.Attribute) // a login has overtaken the change and overwritten it
			continue
		}
		if evenLocked && errors.Is(err, ErrLockLost) {
			continue // the lock was released after saveOnce read the session
		}
		if !errors.Is(err, store.ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrLocked) {
			return saved, err
		}
		switch closing := clock.Sleep(m.writeBehind.closing, savePause) != nil; {
		case !closing:
		case errors.Is(err, store.ErrReplaced) && !repinned:
			repinned = true // a node leaving a replaced store may be able to write again by now
		case errors.Is(err, ErrLocked) && !evenLocked:
			evenLocked = true
		default:
			return 0, err
		}
	}
}

// saveOnce is one attempt of saveChanges. With evenLocked it overrides another request's lock. That is needed on
// shutdown, because the change was acknowledged and the lock may be held for minutes. The lock stays in place, and its
// holder's next save merges both changes.
func (m *Manager) saveOnce(key proto.Key, passive, evenLocked bool, mutate mutation) (saved proto.Version, err error) {
	within := SaveTimeout
	if m.writeBehind.closing.Err() != nil {
		within = flushTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	entry, err := m.read(ctx, key, record.Session)
	if err != nil {
		return 0, err
	}
	records, err := m.writable(ctx, entry, maySave)
	if err != nil {
		return 0, err
	}
	// Time out before ctx does, so that the error is ErrLocked.
	opts := CommitOptions{Passive: passive, Wait: within / 2, behind: true}
	if lease := records.last().Value.Lease; evenLocked && lease != nil {
		opts.Lease = lease.Token
	}
	entry, err = m.save(ctx, view(entry), opts, mutate)
	if err != nil {
		return 0, err
	}
	return entry.Value.Version, nil
}
