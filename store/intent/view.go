package intent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

const (
	// lockTimeout is how long a writer waits for another transaction, which normally takes a few milliseconds.
	lockTimeout = time.Second
	// pause is the initial interval for polling a locked record. It backs off exponentially to 16 times this value.
	pause = 2 * time.Millisecond
	// maxTracked limits the number of transactions that a Store tracks for lockTimeout.
	maxTracked = 1000
)

// view is a record as callers see it. Its CAS is store.Absent if the record does not exist.
type view struct {
	store.Record
	expires time.Time // zero means never
	stored  store.CAS // CAS in the base store, or store.Absent
	held    proto.Key // commit key of the record's intent, if any
	commit  *commit   // nil unless that commit record exists
}

// commit is a transaction's commit record, as last read or written.
type commit struct {
	proto.Commit
	key proto.Key
	cas store.CAS
}

func (v view) exists() bool { return v.CAS != store.Absent }

// locked reports whether an undecided transaction holds the record.
func (v view) locked() bool { return v.commit != nil && !v.commit.Done }

// after returns the view with change c applied.
func (v view) after(c proto.CommitChange) view {
	switch store.Verb(c.Verb) {
	case store.Put:
		v.Value, v.CAS, v.expires = c.Value, v.committedCAS(), c.Expires
	case store.Delete:
		v.Record = store.Record{CAS: store.Absent}
	}
	return v
}

// committedCAS is the CAS that a transaction gives the record of this intent. It differs from the intent's own CAS, so
// that no writer replaces the intent without knowing; see [Store.Put].
func (v view) committedCAS() store.CAS { return ^v.stored }

// looksCommitted guesses whether cas is a committedCAS. Couchbase's own are timestamps, which leave the top bit clear.
func looksCommitted(cas store.CAS) bool { return cas != store.Absent && cas>>63 == 1 }

// missing returns the view of a key that has no record in the base store.
func missing() view { return view{Record: store.Record{CAS: store.Absent}, stored: store.Absent} }

// load reads a record. For an intent, it returns the record that the intent has replaced.
func (s *Store) load(ctx context.Context, key proto.Key) (view, error) {
	record, expires, err := s.base.GetExpiry(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		return missing(), nil
	}
	v := view{Record: record, expires: expires, stored: record.CAS}
	if err != nil || !proto.IsIntent(record.Value) {
		return v, err
	}
	intent, err := proto.DecodeIntent(record.Value)
	if err != nil {
		return v, fmt.Errorf("%w: %w", store.ErrCorrupt, err)
	}
	return v.before(intent).current(s.now()), nil
}

// inspect reads a record and, if it finds an intent, the corresponding commit record.
func (s *Store) inspect(ctx context.Context, key proto.Key) (view, error) {
	var last store.CAS // CAS of an intent whose commit record was missing
	for {
		v, err := s.load(ctx, key)
		if err != nil || v.held == (proto.Key{}) || v.stored == last {
			return v, err
		}
		v.commit, err = s.find(ctx, v.held)
		switch {
		case err == nil:
			return v.decided(key).current(s.now()), nil
		case !errors.Is(err, store.ErrNotFound):
			return v, err
		}
		// The transaction was rolled back or has just finished, in which case the intent is gone too.
		last = v.stored
	}
}

// before returns the view of the record that an intent has replaced.
func (v view) before(i proto.Intent) view {
	v.held = i.Commit
	v.Value = append([]byte{}, i.Value...)
	switch {
	case !i.Exists:
		v.Record = store.Record{CAS: store.Absent}
	case i.CAS != 0:
		v.CAS = store.CAS(i.CAS)
		v.expires = cmp.Or(i.Expires, v.expires)
	}
	return v
}

// decided applies the transaction's change to the view if the transaction has committed.
func (v view) decided(key proto.Key) view {
	if v.commit.Done {
		for _, c := range v.commit.Changes {
			if c.Key == key {
				return v.after(c)
			}
		}
	}
	return v
}

// current treats an expired record as absent. An intent may outlive the record it wraps.
func (v view) current(now clock.Interval) view {
	if v.exists() && !v.expires.IsZero() && !v.expires.After(now.Earliest) {
		v.Record = store.Record{CAS: store.Absent}
	}
	return v
}

// find reads a commit record.
func (s *Store) find(ctx context.Context, key proto.Key) (*commit, error) {
	record, err := s.base.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	c := &commit{key: key, cas: record.CAS}
	if c.Commit, err = proto.DecodeCommit(record.Value); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrCorrupt, err)
	}
	return c, nil
}

// inspectForWrite is like inspect, for a caller that may replace the record.
func (s *Store) inspectForWrite(ctx context.Context, key proto.Key) (view, error) {
	s.settlements.await(ctx, key)
	v, err := s.inspect(ctx, key)
	if v.commit != nil && v.commit.Done {
		s.cleanUpLater(v.held) // the caller may replace the last intent that refers to it
	}
	return v, err
}

// wait blocks while an undecided transaction holds the record, and then returns it. It rolls the transaction back
// after lockTimeout.
func (s *Store) wait(ctx context.Context, key proto.Key) (view, error) {
	for polls := 0; ; polls++ {
		v, err := s.inspectForWrite(ctx, key)
		if err != nil || !v.locked() {
			return v, err
		}
		if s.waitedFor(v.held) > lockTimeout {
			// The coordinator may still commit, so the record stays locked while the commit record cannot be deleted.
			if err := s.base.Delete(ctx, v.held, v.commit.cas); err == nil {
				_ = s.settleAll(ctx, v.commit) // an intent without a commit record locks nothing
			} else if errors.Is(err, store.ErrPartial) && errors.Is(err, store.ErrUnavailable) {
				return v, fmt.Errorf("locked by another transaction: %w", err)
			}
		}
		if err := clock.Sleep(ctx, pause<<min(polls, 4)); err != nil {
			return v, fmt.Errorf("%w: locked by another transaction: %w", store.ErrUnavailable, err)
		}
	}
}

// waitedFor returns the time since any writer of this Store first blocked on the transaction, even if that writer has
// since given up.
func (s *Store) waitedFor(commit proto.Key) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, ok := s.firstWait[commit]
	if !ok {
		if len(s.firstWait) == maxTracked {
			clear(s.firstWait)
		}
		since = time.Now()
		s.firstWait[commit] = since
	}
	return time.Since(since)
}
