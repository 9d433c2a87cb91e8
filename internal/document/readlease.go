package document

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// A read lease lets a node answer reads at the level Latest from memory (Gray and Cheriton, "Leases", 1989). A copy is a lease if its
// record names this node as a reader, has no mark of a writer, and was read from the store less than leaseTime ago.
// docs/design/decisions/0023-read-leases.md says why such reads are linearizable.

const (
	leaseTime = 950 * time.Millisecond
	// revokeTime is how long a writer waits for a reader that does not answer. It is longer than leaseTime, because the clocks of two
	// machines may run at different speeds.
	revokeTime = time.Second
	// askAgain is how long a writer waits for an answer before it repeats its request.
	askAgain = 100 * time.Millisecond

	// A node becomes a reader after hotReads reads of one version, each within hotPause of the one before. A lease costs two writes, so
	// it does not pay for a document that changes often or is seldom read.
	hotReads = 64
	hotPause = 100 * time.Millisecond

	// maxReaders limits the list of readers, which keeps nodes that have ended until the next change.
	maxReaders = 256
	// abandonedAfter is the age from which a mark belongs to a writer that has died. Then a reader removes the mark.
	abandonedAfter = 2 * record.WriteTimeout
	// expiryMargin is how long before its expiry a document has no leases any more. So its tombstone need not wait for readers.
	expiryMargin = 10 * time.Second
)

// revocation is the request to a reader to end its leases on some documents.
type revocation struct {
	Reader proto.Sender
	Keys   []proto.Key
}

var revokeMethod = cluster.Method[revocation, struct{}]{Name: "document.revoke", Idempotent: true}

// errLeased means that a change must end the leases of its document first.
var errLeased = errors.New("the document has read leases")

func (m *Manager) self() proto.Sender {
	return proto.Sender{Node: m.records.Node, Incarnation: m.records.Writer}
}

// latest returns the newest revision of a record: from memory if this node has a lease, and otherwise from the store.
func (m *Manager) latest(ctx context.Context, key proto.Key, now time.Time) (*record.Entry[*revision], error) {
	known, ok := m.table.Peek(key)
	if ok && m.grants(known.Value, now) && known.Age(now) < leaseTime {
		return known, nil
	}
	read, err := m.table.Get(ctx, key, record.Want{Level: record.Latest, Arrived: now})
	if err != nil || !ok || known.Value.record.Version != read.Value.record.Version || known.Age(now) > hotPause {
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
	return slices.Contains(r.record.Readers, m.self()) && r.record.Revoked.IsZero() && r.exists(now.Add(expiryMargin))
}

// becomeReader adds this node to the readers of a record.
func (m *Manager) becomeReader(ctx context.Context, key proto.Key, base *record.Entry[*revision]) {
	now, next := m.records.Now(), base.Value.record.Clone()
	if base.Value.corrupt != nil || !base.Value.exists(now.Add(expiryMargin)) || m.grants(base.Value, now) ||
		len(next.Readers) >= maxReaders || now.Sub(next.Revoked) < abandonedAfter {
		return
	}
	if !slices.Contains(next.Readers, m.self()) {
		next.Readers = append(next.Readers, m.self())
	}
	next.Revoked = time.Time{}
	_, _ = m.rewrite(ctx, key, base, next) // after an error, reads go on to use the store
}

// rewrite writes a record whose content and version are the same as before.
func (m *Manager) rewrite(
	ctx context.Context, key proto.Key, base *record.Entry[*revision], next *proto.Document,
) (*record.Entry[*revision], error) {
	encoded := next.Encode()
	written, err := m.table.Put(ctx, record.Write[*revision]{
		Key: key, Base: base, Value: &revision{record: next, size: len(encoded)}, Encoded: encoded,
		TTL: m.ttl(next), Durable: true,
	})
	if errors.Is(err, store.ErrAmbiguous) || errors.Is(err, store.ErrNotFound) {
		err = store.ErrConflict // the next read shows what has happened
	}
	return written, err
}

// revoke ends all leases on the records of the writes. It marks each record, so that no new lease begins, and makes the marked record
// the base of its write. Then it waits for the readers. After store.ErrConflict, read the records again.
func (m *Manager) revoke(ctx context.Context, writes []record.Write[*revision]) error {
	held := map[proto.Sender][]proto.Key{}
	for i := range writes {
		w := &writes[i]
		if !leased(w) {
			continue
		}
		if err := m.stopGrants(ctx, w); err != nil {
			return err
		}
		for _, reader := range w.Base.Value.record.Readers {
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

// awaitReaders waits until the leases have ended. If a reader was silent, it then removes the readers from the records. Otherwise each
// attempt would wait again, so a caller with little time, or a transaction with a busy document, would never succeed.
func (m *Manager) awaitReaders(
	ctx context.Context, held map[proto.Sender][]proto.Key, writes []record.Write[*revision],
) (err error) {
	leases, cancel := context.WithTimeout(ctx, revokeTime)
	defer cancel()
	var asking sync.WaitGroup
	for reader, keys := range held {
		asking.Go(func() { m.askReader(leases, revocation{Reader: reader, Keys: keys}) })
	}
	if asking.Wait(); leases.Err() == nil {
		return nil
	}
	ctx, cancel = record.Detach(ctx)
	defer cancel()
	for i := range writes {
		if w := &writes[i]; leased(w) && err == nil {
			free := w.Base.Value.record.Clone()
			free.Readers, free.Revoked = nil, time.Time{}
			w.Base, err = m.rewrite(ctx, w.Key, w.Base, free)
		}
	}
	return err
}

func leased(w *record.Write[*revision]) bool {
	return w.Base != nil && len(w.Base.Value.record.Readers) > 0
}

// stopGrants marks the base of a write. The mark of another writer is just as good.
func (m *Manager) stopGrants(ctx context.Context, w *record.Write[*revision]) (err error) {
	marked := w.Base.Value.record.Clone()
	if !marked.Revoked.IsZero() {
		return nil
	}
	marked.Revoked = m.records.Now()
	w.Base, err = m.rewrite(ctx, w.Key, w.Base, marked)
	return err
}

// askReader returns when a reader has dropped its copies, or when ctx ends.
func (m *Manager) askReader(ctx context.Context, r revocation) {
	for confirmed := false; !confirmed && ctx.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, askAgain)
		_, err := m.callRevoke(attempt, r)
		if confirmed = err == nil; !confirmed {
			_ = clock.Sleep(attempt, askAgain/10) // the node may only be busy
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

// Register adds the RPC handler that ends read leases to mux.
func (m *Manager) Register(mux *cluster.Mux) { cluster.Handle(mux, revokeMethod, m.serveRevoke) }

func (m *Manager) serveRevoke(_ context.Context, r revocation) (struct{}, error) {
	if r.Reader != m.self() {
		return struct{}{}, errors.New("the leases belong to another process with this name, which may still run")
	}
	for _, key := range r.Keys {
		m.table.Invalidate(proto.Invalidate{Key: key, Dead: true}) // reads of the store that are under way keep no copy either
	}
	return struct{}{}, nil
}
