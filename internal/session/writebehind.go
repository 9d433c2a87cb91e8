package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxWriteBehind limits the sessions with changes that are not written yet. If there are more, commits wait for the store.
	maxWriteBehind = 4096
	// savePause is the time between two attempts while the store does not answer.
	savePause = 250 * time.Millisecond
)

// writeBehind holds the changes of write-behind commits that the store does not have yet.
type writeBehind struct {
	closing chan struct{} // closed when the node stops; then each change has one last attempt
	close   func()        // closes closing; safe to call twice

	mu       sync.Mutex // guards the fields below
	sessions map[proto.Key]*backlog
	reverted map[proto.Key]bool // sessions that have lost changes; the next load reports the loss and removes the entry
	lost     int                // how often changes were lost
}

func newWriteBehind() writeBehind {
	closing := make(chan struct{})
	return writeBehind{
		closing: closing, close: sync.OnceFunc(func() { close(closing) }),
		sessions: map[proto.Key]*backlog{}, reverted: map[proto.Key]bool{},
	}
}

// backlog holds the changes of one session. One goroutine writes them, so they are saved in their order.
type backlog struct {
	saving  *batch // the batch that is being written; nil before the first write
	waiting *batch // the batch that is written next; commits add their changes to it
}

// batch is a set of changes that are saved in one write.
type batch struct {
	changes changes
	extends bool          // a commit was not passive, so the save extends the life of the session
	done    chan struct{} // closed when the changes are saved or lost
	version proto.Version // the version of the session with these changes; set before done is closed
	dropped atomic.Bool   // the changes must be neither saved nor shown
}

func newBatch() *batch { return &batch{changes: changes{}, done: make(chan struct{})} }

// all returns the batches that are not saved yet, in their order.
func (b *backlog) all() []*batch {
	if b.saving == nil {
		return []*batch{b.waiting}
	}
	return []*batch{b.saving, b.waiting}
}

// settledIn reports whether a view of this version must skip the batch: the version already has the changes, or the changes are
// lost.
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

// enqueueCommit queues the changes of a view for write-behind, and shows them in the view. It returns false if the commit has to
// write the changes itself.
func (m *Manager) enqueueCommit(s *Session, opts CommitOptions) (queued bool, err error) {
	if !m.settings.WriteBehind || s.base == nil || s.lease != nil || s.record.Successor != nil ||
		s.timeouts != (timeouts{}) || opts.IfMatch != 0 || opts.Lease != 0 || cmp.Or(opts.Conflict, m.settings.Conflict) != Merge {
		return false, nil
	}
	next := s.record.Clone()
	if !s.changes.applyTo(next) {
		return false, nil // the copy in memory has these values already; Commit must compare with the store
	}
	if err := checkAttributes(next.Attributes); err != nil {
		return false, err
	}
	if err := m.checkSize(len(next.Encode())); err != nil {
		return false, err
	}
	w, key := &m.writeBehind, s.base.Value.key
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
	s.record, s.changes = next, nil
	return true, nil
}

// catchUp waits until the queued changes of a session are written. Call catchUp before each write that does not use the queue.
// Otherwise the node would write the older queued changes later, and they would replace the newer ones. catchUp does not wait for
// changes that are queued after the call. The holder of a lease must not call catchUp, because write-behind waits for the lease.
func (m *Manager) catchUp(ctx context.Context, key proto.Key, wait time.Duration) error {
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
	// A negative wait means that the request does not wait for a lock. It must still wait a moment for its own earlier changes.
	timeout := time.NewTimer(max(cmp.Or(wait, m.settings.LeaseWait), savePause))
	defer timeout.Stop()
	select {
	case <-last.done:
		return nil
	case <-timeout.C:
		return fmt.Errorf("%w: earlier changes of it are not saved yet", ErrLocked)
	case <-m.locks.queues.stopped:
		return errLeaving
	case <-ctx.Done():
		return fmt.Errorf("%w: earlier changes of the session wait for the store: %w", store.ErrUnavailable, context.Cause(ctx))
	}
}

// saveBacklog writes the changes of one session until none are left.
func (m *Manager) saveBacklog(key proto.Key, b *backlog) {
	for {
		made := m.writeBehind.next(key, b)
		if made == nil {
			return
		}
		version, err := m.saveChanges(key, made)
		if err != nil && !errors.Is(err, ErrGone) && !errors.Is(err, ErrNotFound) {
			m.writeBehind.lose(key)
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
	b.saving, b.waiting = b.waiting, newBatch()
	return b.saving
}

// DiscardUnsaved drops the changes of write-behind commits that the store does not have yet, for all tenants. Call it after a
// restore: the changes belong to the replaced records.
func (m *Manager) DiscardUnsaved() {
	w := &m.writeBehind
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range w.sessions {
		if b.saving != nil {
			b.saving.dropped.Store(true)
		} else {
			b.saving = b.waiting // for last
		}
		close(b.waiting.done)
		b.waiting = newBatch()
	}
}

// lose notes that changes of a session could not be saved.
func (w *writeBehind) lose(key proto.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost++
	if len(w.reverted) < maxWriteBehind {
		w.reverted[key] = true
	}
}

// unsaved returns the changes of a session that are not saved yet. A reader calls it before it reads the session, and passes the
// result to show. Otherwise the reader could miss changes that are saved during the read.
func (w *writeBehind) unsaved(key proto.Key) []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if b := w.sessions[key]; b != nil {
		return b.all()
	}
	return nil
}

// show applies changes that are not saved yet to a view. before is the result of unsaved. show also marks the view as reverted if
// changes of the session were lost.
func (w *writeBehind) show(s *Session, before []*batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := s.base.Value.key
	if s.reverted = w.reverted[key]; s.reverted {
		delete(w.reverted, key)
	}
	if b := w.sessions[key]; b != nil {
		for _, made := range b.all() {
			if !slices.Contains(before, made) {
				before = append(before, made)
			}
		}
	}
	if len(before) == 0 {
		return
	}
	s.record = s.record.Clone()
	for _, made := range before {
		if !made.settledIn(s.base.Value.record.Version) {
			made.changes.applyTo(s.record)
		}
	}
}

// count returns how many sessions have changes that are not saved yet, and how often changes were lost.
func (w *writeBehind) count() (waiting, lost int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.sessions), w.lost
}

// saveChanges merges queued changes into the newest revision. If the store does not answer or another request has locked the
// session, it tries again.
func (m *Manager) saveChanges(key proto.Key, made *batch) (saved proto.Version, err error) {
	var attempt *proto.Session // the record of the latest attempt
	var base proto.Version     // the version of that record before the write
	var lost []proto.Write     // writes whose answers were lost
	mutate := func(next *proto.Session) (bool, error) {
		if made.dropped.Load() {
			return false, ErrGone
		}
		for _, write := range lost {
			if slices.Contains(next.Writes, write) {
				return false, nil // an earlier attempt was applied: an addition must not count twice
			}
		}
		attempt, base = next, next.Version
		return made.changes.applyTo(next), nil
	}
	for evenLocked, repinned := false, false; ; {
		saved, err := m.saveOnce(key, !made.extends, evenLocked, mutate)
		if errors.Is(err, ErrOutcomeUnknown) && attempt != nil && attempt.Version != base {
			lost = append(lost, proto.Write{Version: attempt.Version, Writer: attempt.Writer})
		}
		if evenLocked && errors.Is(err, ErrLeaseLost) {
			continue // the holder has released the lock since saveOnce read the session
		}
		if !errors.Is(err, store.ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrLocked) {
			return saved, err
		}
		select {
		case <-m.writeBehind.closing:
			if errors.Is(err, store.ErrReplaced) && !repinned {
				repinned = true // a node that leaves a moved store may write again by now
				continue
			}
			if evenLocked || !errors.Is(err, ErrLocked) {
				return 0, err
			}
			evenLocked = true
		case <-time.After(savePause):
		}
	}
}

// saveOnce is one attempt of saveChanges. With evenLocked, it saves although another request has locked the session. The node does so
// when it stops: the change was acknowledged, and the holder may keep the lock for minutes. The lock stays, and the next save of its
// holder merges both changes.
func (m *Manager) saveOnce(key proto.Key, passive, evenLocked bool, mutate mutation) (saved proto.Version, err error) {
	within := saveTimeout
	select {
	case <-m.writeBehind.closing:
		within = flushTimeout
	default:
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	copy, err := m.get(ctx, key, record.Want{Level: record.Session, Arrived: m.records.Now()})
	if err == nil && copy.Value.record.Successor != nil { // a login has given the session a new id since the change
		copy, err = m.newest(ctx, key)
	}
	if err != nil {
		return 0, err
	}
	s := view(copy.Value.key.ID, copy)
	// The wait must end before ctx, because the error then says that the session is locked.
	opts := CommitOptions{Passive: passive, Wait: within / 2, behind: true}
	if lease := copy.Value.record.Lease; evenLocked && lease != nil {
		opts.Lease = lease.Token
	}
	copy, err = m.save(ctx, s, opts, mutate)
	if err != nil {
		return 0, err
	}
	return copy.Value.record.Version, nil
}
