package monitor

import (
	"errors"
	"sync/atomic"

	"klatch/internal/telemetry/metrics"
	"klatch/proto"
	"klatch/store"
)

type verb int

const (
	verbGet verb = iota
	verbGetMany
	verbPut
	verbDelete
	verbTransact
	verbList
	verbs
)

type outcome int

const (
	outcomeOK outcome = iota // the first three outcomes are normal; the rest are failures
	outcomeNotFound
	outcomeConflict
	outcomeRefused
	outcomeUnavailable
	outcomeAmbiguous
	outcomeCorrupt
	outcomeFull
	outcomeOverloaded
	outcomes
)

var (
	verbNames    = [verbs]string{"get", "get_many", "put", "delete", "transact", "list"}
	spanNames    = [verbs]string{"store get", "store get many", "store put", "store delete", "store transact"}
	outcomeNames = [outcomes]string{
		"ok", "not_found", "conflict", "refused", "unavailable", "ambiguous", "corrupt", "full", "overloaded",
	}
)

// outcomeOf classifies an operation's error. outcomeRefused means invalid arguments.
func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return outcomeOK
	case errors.Is(err, store.ErrCorrupt): // a write may wrap store.ErrUnavailable too
		return outcomeCorrupt
	case errors.Is(err, store.ErrNotFound):
		return outcomeNotFound
	case errors.Is(err, store.ErrConflict):
		return outcomeConflict
	case errors.Is(err, store.ErrTooLarge), errors.Is(err, store.ErrInvalid):
		return outcomeRefused
	case errors.Is(err, store.ErrFull) && !errors.Is(err, store.ErrNoSpace):
		return outcomeFull
	case errors.Is(err, store.ErrOverloaded):
		return outcomeOverloaded
	case errors.Is(err, store.ErrAmbiguous):
		return outcomeAmbiguous
	default:
		return outcomeUnavailable
	}
}

// failed reports whether the store did not respond.
func (o outcome) failed() bool { return o == outcomeUnavailable || o == outcomeAmbiguous }

// operation is the key of one counter.
type operation struct {
	kind    proto.Kind
	verb    verb
	outcome outcome
}

func (s *Store) counter(o operation) *atomic.Uint64 {
	count, ok := s.counts.Load(o)
	if !ok {
		count, _ = s.counts.LoadOrStore(o, new(atomic.Uint64))
	}
	return count.(*atomic.Uint64)
}

// count counts a client operation, for the metrics and for comparisons with peers.
func (s *Store) count(o operation, write bool) {
	s.counter(o).Add(1)
	switch {
	case o.outcome == outcomeOverloaded: // says nothing about this node's path to the store
	case o.outcome.failed():
		s.trial.failures.Add(1)
	case write:
		s.trial.writes.Add(1)
	default:
		s.trial.reads.Add(1)
	}
}

// Count is the number of operations with a given record kind, verb and outcome.
type Count struct {
	Kind    string // see proto.Kind
	Verb    string // get, get_many, put, delete, transact or list
	Outcome string // ok, not_found, conflict, refused, unavailable, ambiguous, corrupt, full or overloaded
	N       uint64
}

// Counts returns the cumulative operation counts, excluding probes.
func (s *Store) Counts() (counts []Count) {
	s.counts.Range(func(key, count any) bool {
		o := key.(operation)
		counts = append(counts, Count{
			o.kind.String(), verbNames[o.verb], outcomeNames[o.outcome], count.(*atomic.Uint64).Load(),
		})
		return true
	})
	return counts
}

// Times returns the latency of the operations that reached the store, by verb. It omits list, whose duration depends on
// the result size.
func (s *Store) Times() map[string]metrics.Distribution {
	times := map[string]metrics.Distribution{}
	for v := range verbList {
		times[verbNames[v]] = s.times[v].Read()
	}
	return times
}
