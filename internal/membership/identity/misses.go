package identity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// missInterval is how long a successful read of the store's ID validates not-found results.
const missInterval = 100 * time.Millisecond

var errUninitialized = &store.RefusedError{Reason: "no node has written to the store yet", Cause: errUnusable}

// ConfirmMisses wraps s so that it reports "not found" only while the store still has its ID. Otherwise, if the store
// were emptied, users would lose their cookies before the next check and stay logged out after it is restored. Once a
// check has seen a different ID, the watcher decides whether the store may be read.
func (w *Watcher) ConfirmMisses(s *monitor.Store) store.Store {
	return &confirmedMisses{Store: s, watcher: w}
}

type confirmedMisses struct {
	*monitor.Store
	watcher *Watcher
	next    atomic.Pointer[time.Time] // misses before this time need no confirmation
}

// Get implements store.Store.
func (c *confirmedMisses) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, err := c.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) && key.Kind != proto.KindNode {
		if err := c.confirm(ctx); err != nil {
			return record, fmt.Errorf("get %s: %w", key, err)
		}
	}
	return record, err
}

// GetMany implements store.Store.
func (c *confirmedMisses) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	records, err := c.Store.GetMany(ctx, keys)
	if slices.ContainsFunc(records, func(r store.Record) bool { return r.CAS == store.Absent }) {
		if err := c.confirm(ctx); err != nil {
			return nil, fmt.Errorf("get %d records: %w", len(keys), err)
		}
	}
	return records, err
}

// confirm fails unless the store has its ID. While the ID is present, it is read at most once per missInterval.
func (c *confirmedMisses) confirm(ctx context.Context) error {
	w := c.watcher
	began := w.opts.Now()
	if next := c.next.Load(); w.state.Load().isForeign() || next != nil && began.Before(*next) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, CheckTimeout)
	defer cancel()
	id, failed := Read(ctx, w.opts.Store)
	_, automatic := id.creation()
	switch pinned := w.ID(); {
	case failed != nil: // possibly only the server that holds the ID is down
		c.next.Store(new(w.opts.Now().Add(CheckInterval)))
	case id == "" && pinned == "":
		return errUninitialized
	case id == "", automatic && pinned != "" && id != pinned:
		return ErrLost
	default:
		c.next.Store(new(began.Add(missInterval)))
	}
	return nil
}
