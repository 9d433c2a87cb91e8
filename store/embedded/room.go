package embedded

import (
	"context"
	"fmt"
	"sync/atomic"

	"klatch/internal/health"
	"klatch/proto"
	"klatch/store"
)

// bound is how many bytes of records the store takes. It is far below quota, so that existing sessions can always be saved. It is a
// variable for tests.
var bound int64 = 2 << 30

// room says which writes the store has room for.
type room struct {
	used atomic.Int64 // bytes of all records, as this node has measured them while it led; 0: not known
	full atomic.Bool  // there is no room for new sessions and documents

	noDisk  atomic.Bool // the disk of this node is full, and the store needs its member
	refuses atomic.Bool // that is so on any node
	resting atomic.Bool // the member of this node has stopped for a while
	lost    atomic.Bool // it has failed, and can only start again with the process
}

// memberOff reports whether this node must do without its own member.
func (r *room) memberOff() bool { return r.resting.Load() || r.lost.Load() }

var errFull = &store.RefusedError{
	Reason: "the store is full, so it takes no new sessions and documents until others have ended: shorten their limits of time, or use a larger store",
	Cause:  store.ErrFull,
}

// notice takes what the nodes say about the room in the store.
func (s *Store) notice(answers map[string]state) {
	refuses := false
	for _, answer := range answers {
		refuses = refuses || answer.NoDisk
	}
	s.room.refuses.Store(refuses)
	leader, led := best(answers)
	if !led || leader.Used == 0 {
		return
	}
	percent, text := leader.Used*100/bound, ""
	full := percent >= 100 || percent >= 95 && s.room.full.Load()
	s.room.full.Store(full)
	if full {
		text = errFull.Reason
	} else if percent >= 80 {
		text = fmt.Sprintf("the store is %d%% full, and will then take no new sessions and documents: shorten their limits of time, or use a larger store", percent)
	}
	s.peering.Problems.Set(health.StoreFull, text)
}

// check returns an error if the disk of a node is full, or if the changes add a session or a document and the store is full. Records of other kinds are few, and the
// end of a session needs some of them. A session that gets a new id replaces one, so it needs no more room than before.
func (r *room) check(changes ...store.Change) error {
	if r.refuses.Load() {
		return errNoDisk
	}
	if !r.full.Load() {
		return nil
	}
	added, replaced := 0, 0
	for _, c := range changes {
		switch {
		case c.Verb == store.Check || c.Key.Kind != proto.KindSession && c.Key.Kind != proto.KindDocument:
		case c.CAS == store.Absent:
			added++
		default:
			replaced++
		}
	}
	if added > replaced {
		return errFull
	}
	return nil
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if s.room.full.Load() || s.room.refuses.Load() {
		if err := s.room.check(store.Change{Verb: store.Put, Key: key, PutOptions: opts}); err != nil {
			return 0, fmt.Errorf("put %s: %w", key, err)
		}
	}
	return s.Store.Put(ctx, key, value, opts)
}

// Transact implements store.Store.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := s.room.check(changes...); err != nil {
		return nil, fmt.Errorf("change %d records: %w", len(changes), err)
	}
	return s.Store.Transact(ctx, changes)
}
