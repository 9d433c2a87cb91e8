package casput

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/record/near"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// ErrUnknown is returned when the store's answer was lost and the record does not show whether the write was applied. Read the
// record again.
var ErrUnknown = errors.New("it is unknown whether the change was saved")

// ErrUnseen is returned for a Write with Once set if the store's answer was lost and the record is not in the store. The write
// may still arrive there. Write the record under another key. ErrUnseen wraps ErrUnknown.
var ErrUnseen = fmt.Errorf("%w: the store does not have it yet", ErrUnknown)

const (
	// Timeout limits a write whose caller has set no deadline.
	Timeout = 10 * time.Second
	// Pause is the time between two attempts to find out whether a write was applied.
	Pause = 50 * time.Millisecond
	// maxWait is how long Put takes at most, with the time to find out the outcome after a lost answer. So a slow store does not
	// hold up a request for longer.
	maxWait = 5 * time.Second
	// maxReads is for new records with Once set. If the answer to such a write was lost, Put looks for the record in the store.
	// If the record is missing maxReads times, Put returns ErrUnseen.
	maxReads = 4
)

// Value is a decoded record that lists its last writes, so that Put can find a write whose answer was lost.
type Value interface {
	near.Value
	// Writes returns the last writes of up to proto.MaxWrites nodes, newest last.
	Writes() []proto.Write
}

// Write is one write of a record.
type Write[V any] struct {
	Key     proto.Key
	Base    *near.Copy[V] // the revision to replace; nil if there is no record
	Value   V
	Encoded []byte // the stored form of Value
	TTL     time.Duration
	Durable bool
	// Volatile is as in store.PutOptions.
	Volatile bool
	News     []proto.Notification // see near.Cache.Put
	// Once makes Put send a new record only once, even if the answer is lost. Set Once if a delete leaves no tombstone. Otherwise
	// a repeated write could create the record again after another client has deleted the record.
	Once bool
}

// repeatable reports whether the write may be sent again after its answer was lost.
func (w *Write[V]) repeatable() bool { return w.Base != nil || !w.Once }

func (w *Write[V]) options() store.PutOptions {
	opts := store.PutOptions{CAS: store.Absent, TTL: w.TTL, Durable: w.Durable, Volatile: w.Volatile}
	if w.Base != nil {
		opts.CAS = w.Base.CAS
	}
	return opts
}

// Put writes a record and finds out whether the write was applied. The errors are:
//   - store.ErrConflict if another writer came first,
//   - store.ErrNotFound if the record to replace does not exist,
//   - [ErrUnknown] or [ErrUnseen] if the outcome stays unknown,
//   - store.ErrAmbiguous if the answer was lost and V is not a [Value],
//   - any other error of the store.
//
// newest is false if another write has followed this one. copy then has the value of this write, not the newest value. Do not use
// this copy as the base of another write.
func Put[V any](ctx context.Context, records Records[V], w Write[V]) (copy *near.Copy[V], newest bool, err error) {
	if ctx.Err() != nil {
		return nil, false, fmt.Errorf("%w: %w", store.ErrUnavailable, context.Cause(ctx)) // nothing was sent
	}
	ctx, cancel := follow(ctx, maxWait)
	defer cancel()
	if listsWrites(w.Value) {
		defer records.Pending().End(begin(records.Pending(), &w))
	}
	// After a lost answer, Put may send the write again. The error of the second attempt does not show whether the first was
	// applied. So Put reads the record after each attempt.
	var lost error // the error of the first attempt whose answer was lost
	sinceSent := records.Barrier()
	for unseen := 0; ; {
		if lost == nil || w.repeatable() {
			copy, err := records.Put(ctx, w.Key, w.Value, w.Encoded, w.options(), w.News...)
			switch {
			case err == nil:
				return copy, true, nil
			case lost != nil:
			case errors.Is(err, store.ErrAmbiguous) && listsWrites(w.Value):
				lost = err
			default:
				return nil, false, err
			}
		}
		copy, outcome, err := readBack(ctx, records, &w, sinceSent)
		if outcome == applied || outcome == overtaken {
			records.Tell(w.News...)
		}
		if outcome != open {
			return copy, outcome == applied, err
		}
		if !w.repeatable() && errors.Is(err, store.ErrNotFound) {
			if unseen++; unseen == maxReads {
				return nil, false, fmt.Errorf("%w: %w", ErrUnseen, lost)
			}
		}
		if clock.Sleep(ctx, Pause) != nil {
			return nil, false, fmt.Errorf("%w: %w", ErrUnknown, lost)
		}
	}
}

// begin notes a write whose outcome is not known yet, and returns its version. When the outcome is known, call pending.End with it.
func begin[V any](pending *near.Pending, w *Write[V]) proto.Version {
	mine := last(w.Value)
	if w.Base != nil {
		pending.NoteApplied(lastOf(mine.Writer, w.Base.Value).Version) // Value does not list this write any more
	}
	pending.Begin(mine.Version)
	return mine.Version
}

// outcome says whether a write was applied.
type outcome uint8

const (
	open      outcome = iota // not known yet
	applied                  // applied, and the record has not changed since
	overtaken                // applied, and the record has changed again
	failed                   // not applied, or there is no way to find out
)

// readBack reads the record to find out whether a write was applied. A write that is visible counts as applied only when its
// durability is confirmed. sinceSent is a barrier from before the first attempt.
func readBack[V any](ctx context.Context, records Records[V], w *Write[V], sinceSent store.Barrier) (*near.Copy[V], outcome, error) {
	barrier := records.Barrier()
	copy, found, err := findWrite(ctx, records, w)
	if found == overtaken {
		barrier = sinceSent // the evidence may be an earlier read, by another write of this node
	}
	if found == applied || found == overtaken {
		if err := barrier.Wait(ctx); err != nil {
			return nil, open, fmt.Errorf("%w: %v", store.ErrUnavailable, err)
		}
	}
	return copy, found, err
}

// findWrite reads the record and looks for a write in it.
func findWrite[V any](ctx context.Context, records Records[V], w *Write[V]) (*near.Copy[V], outcome, error) {
	current, err := records.Get(ctx, w.Key, near.Want{Level: near.Latest})
	switch {
	case errors.Is(err, store.ErrNotFound) && w.Base == nil:
		// The write has not been applied yet. If the record had been written and deleted, there would be a tombstone.
		return nil, open, err
	case errors.Is(err, store.ErrNotFound):
		// The write may have been applied before the record was deleted.
		return nil, failed, fmt.Errorf("%w: the record was deleted", ErrUnknown)
	case errors.Is(err, store.ErrUnavailable):
		return nil, open, err
	case err != nil:
		return nil, failed, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	writes, mine := writesOf(current.Value), last(w.Value)
	switch {
	case last(current.Value) == mine:
		return current, applied, nil
	case slices.Contains(writes, mine), records.Pending().Applied(mine.Version):
		// Return the value that the caller wrote, not the newer one. The caller does not know the changes in the newer value.
		// With the newer value as the base, the next write of the caller would undo these changes.
		return &near.Copy[V]{Value: w.Value, CAS: current.CAS}, overtaken, nil
	case w.Base != nil && current.CAS == w.Base.CAS:
		return nil, open, nil
	// If this write had been applied, it would be in the list in place of an earlier write of this node. A full list loses the
	// lowest version first.
	case len(writes) < proto.MaxWrites, writes[0].Version < mine.Version, lastOf(mine.Writer, current.Value) != proto.Write{}:
		return nil, failed, fmt.Errorf("%w: another write came first", store.ErrConflict)
	default:
		return nil, failed, fmt.Errorf("%w: more than %d nodes have written since", ErrUnknown, proto.MaxWrites)
	}
}

func listsWrites(value any) bool {
	_, ok := value.(Value)
	return ok
}

func writesOf(value any) []proto.Write { return value.(Value).Writes() }

// last returns the last write in the record's list, or the zero value if the list is empty.
func last(value any) proto.Write {
	writes := writesOf(value)
	if len(writes) == 0 {
		return proto.Write{}
	}
	return writes[len(writes)-1]
}

// lastOf returns the last write of a node in the record's list, or the zero value if there is none.
func lastOf(writer uint64, value any) proto.Write {
	for _, w := range slices.Backward(writesOf(value)) {
		if w.Writer == writer {
			return w
		}
	}
	return proto.Write{}
}

// Follow returns a context for a write. It has the deadline of ctx, but does not end when ctx is cancelled. If ctx has no
// deadline, the new context ends after [Timeout]. If the client disconnects during a write, the node must still wait for the
// result. Only then can it update its copy in memory and tell the other nodes.
func Follow(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return context.WithTimeout(context.WithoutCancel(ctx), Timeout)
}

// follow is like Follow, but the new context ends after most at the latest.
func follow(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	end := time.Now().Add(most)
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(end) {
		end = deadline
	}
	return context.WithDeadline(context.WithoutCancel(ctx), end)
}
