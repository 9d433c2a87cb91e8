package document

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// A read lease lets a node serve reads at level Latest from its cache (Gray and Cheriton, "Leases", 1989). A cache
// entry acts as a lease if its record lists this node as a reader, carries no revocation mark, and was read from the
// store less than leaseTime ago. docs/design/decisions/0023-read-leases.md explains why such reads are linearizable.

const (
	leaseTime = 950 * time.Millisecond
	// revokeTime is how long a writer waits for an unresponsive reader. It exceeds leaseTime to allow for clock drift.
	revokeTime = time.Second
	// resendAfter is the timeout after which a writer resends a revocation.
	resendAfter = 100 * time.Millisecond

	// A node becomes a reader after hotReads reads of one version, at most hotPause apart. A lease costs two writes, so
	// it does not pay off for documents that change often or are rarely read.
	hotReads = 64
	hotPause = 100 * time.Millisecond

	// maxReaders limits the reader list, in which dead nodes remain until the next write.
	maxReaders = 256
	// abandonedAfter is the age at which readers assume that a mark's writer has crashed, and clear the mark.
	abandonedAfter = 2 * record.WriteTimeout
	// expiryMargin is how long before a document's expiry leases stop, so that its tombstone need not wait for readers.
	expiryMargin = 10 * time.Second
)

// revocation is the request for a reader to give up its leases on some documents.
type revocation struct {
	Reader proto.Sender
	Keys   []proto.Key
}

var revokeMethod = cluster.Method[revocation, struct{}]{Name: "document.revoke", AnyMember: true}

// errLeased means that the document's read leases must be revoked before the write.
var errLeased = errors.New("the document has read leases")

func (m *Manager) self() proto.Sender {
	return proto.Sender{Node: m.records.Node, Incarnation: m.records.Writer}
}

// latest returns a record's latest revision, from the cache if this node holds a lease and from the store otherwise.
func (m *Manager) latest(ctx context.Context, key proto.Key, now time.Time) (*storedRevision, error) {
	known, ok := m.table.Peek(key)
	if ok && m.grants(known.Value, now) && known.Age(now) < leaseTime {
		return known, nil
	}
	read, err := m.table.Get(ctx, key, record.Want{Level: record.Latest, Arrived: now})
	if err != nil || !ok || known.Value.Version != read.Value.Version || known.Age(now) > hotPause {
		return read, err
	}
	if reads := known.Value.reads.Load() + 1; reads < hotReads {
		read.Value.reads.Store(reads)
	} else {
		m.tasks.Try(m.working, record.WriteTimeout, func(ctx context.Context) { m.becomeReader(ctx, key, read) })
	}
	return read, nil
}

// grants reports whether a revision gives this node a lease.
func (m *Manager) grants(r *revision, now time.Time) bool {
	return slices.Contains(r.Readers, m.self()) && r.Revoked.IsZero() && r.exists(now.Add(expiryMargin))
}

// becomeReader adds this node to the readers of a record.
func (m *Manager) becomeReader(ctx context.Context, key proto.Key, base *storedRevision) {
	now := m.records.Now()
	next := base.Value.Clone()
	if base.Value.corrupt != nil || !base.Value.exists(now.Add(expiryMargin)) || m.grants(base.Value, now) ||
		len(next.Readers) >= maxReaders || now.Sub(next.Revoked) < abandonedAfter {
		return
	}
	if !slices.Contains(next.Readers, m.self()) {
		next.Readers = append(next.Readers, m.self())
	}
	next.Revoked = time.Time{}
	_, _ = m.rewrite(ctx, key, base, next) // on error, reads keep going to the store
}

// rewrite writes a record without changing its content or version.
func (m *Manager) rewrite(
	ctx context.Context, key proto.Key, base *storedRevision, next *proto.Document,
) (*storedRevision, error) {
	write := m.newWrite(next)
	write.Key, write.Base = key, base
	written, err := m.table.Put(ctx, *write)
	if errors.Is(err, store.ErrAmbiguous) || errors.Is(err, store.ErrNotFound) {
		err = store.ErrConflict // the next read resolves the outcome
	}
	return written, err
}

// revoke revokes all leases on the records to be written. It marks each record to block new leases, rebases the write
// on the marked record, and waits for the readers. After store.ErrConflict the caller must reread the records.
func (m *Manager) revoke(ctx context.Context, writes []revisionWrite) error {
	held := map[proto.Sender][]proto.Key{}
	for i := range writes {
		w := &writes[i]
		if !leased(w) {
			continue
		}
		if err := m.stopGrants(ctx, w); err != nil {
			return err
		}
		for _, reader := range w.Base.Value.Readers {
			held[reader] = append(held[reader], w.Key)
		}
	}
	if len(held) == 0 {
		return nil
	}
	done := make(chan error, 1)
	if !m.tasks.Go(func() { done <- m.awaitReaders(context.WithoutCancel(ctx), held, writes) }) {
		return fmt.Errorf("%w: the node is stopping", store.ErrUnavailable)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", store.ErrUnavailable, context.Cause(ctx))
	}
}

// awaitReaders waits until the leases are released or have expired. If a reader did not respond, it then clears the
// records' reader lists. Otherwise every retry would wait again, and a caller with a short deadline or a transaction on
// a contended document would never succeed.
func (m *Manager) awaitReaders(
	ctx context.Context, held map[proto.Sender][]proto.Key, writes []revisionWrite,
) (err error) {
	leases, cancel := context.WithTimeout(ctx, revokeTime)
	defer cancel()
	var calls sync.WaitGroup
	for reader, keys := range held {
		calls.Go(func() { m.revokeReader(leases, revocation{Reader: reader, Keys: keys}) })
	}
	calls.Wait()
	if leases.Err() == nil {
		return nil
	}
	ctx, cancel = record.Detach(ctx)
	defer cancel()
	for i := range writes {
		if w := &writes[i]; leased(w) && err == nil {
			free := w.Base.Value.Clone()
			free.Readers, free.Revoked = nil, time.Time{}
			w.Base, err = m.rewrite(ctx, w.Key, w.Base, free)
		}
	}
	return err
}

func leased(w *revisionWrite) bool {
	return w.Base != nil && len(w.Base.Value.Readers) > 0
}

// stopGrants marks the base of a write as revoked, unless another writer already has.
func (m *Manager) stopGrants(ctx context.Context, w *revisionWrite) (err error) {
	marked := w.Base.Value.Clone()
	if !marked.Revoked.IsZero() {
		return nil
	}
	marked.Revoked = m.records.Now()
	w.Base, err = m.rewrite(ctx, w.Key, w.Base, marked)
	return err
}

// revokeReader resends a revocation until the reader confirms it or ctx is done.
func (m *Manager) revokeReader(ctx context.Context, r revocation) {
	for confirmed := false; !confirmed && ctx.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, resendAfter)
		_, err := m.callRevoke(attempt, r)
		confirmed = err == nil
		if !confirmed {
			_ = clock.Sleep(attempt, resendAfter/10) // the node may just be busy
		}
		cancel()
	}
}

func (m *Manager) callRevoke(ctx context.Context, r revocation) (struct{}, error) {
	if m.opts.Peers == nil {
		return m.serveRevoke(ctx, r)
	}
	return cluster.Call(ctx, m.opts.Peers, r.Reader.Node, revokeMethod, r)
}

// Register adds the lease revocation handler to mux.
func (m *Manager) Register(mux *cluster.Mux) { cluster.Handle(mux, revokeMethod, m.serveRevoke) }

func (m *Manager) serveRevoke(_ context.Context, r revocation) (struct{}, error) {
	if r.Reader != m.self() {
		return struct{}{}, errors.New("the leases belong to another process with this name, which may still run")
	}
	for _, key := range r.Keys {
		m.table.Invalidate(proto.Invalidate{Key: key, Dead: true}) // also keeps in-flight reads from filling the cache
	}
	return struct{}{}, nil
}
