package history

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"

	"klatch/proto"
)

// Linearizable checks that the operations on each key have a total order in which each takes effect between its
// invocation and its response. It covers writes, deletes, and reads at level latest. The outcome Absent counts only at
// level latest, since otherwise it may come from the near cache.
type Linearizable struct {
	// Timeout bounds the check of each key. Default 10 s.
	Timeout time.Duration
}

// Check implements Checker.
func (c Linearizable) Check(h History) []Violation {
	f := &findings{promise: "linearizable"}
	for name, key := range h.ByKey() {
		steps := newSteps(key)
		switch c.run(steps) {
		case porcupine.Illegal:
			c.explain(f, name, steps)
		case porcupine.Unknown:
			if !f.full() {
				f.found = append(f.found, Violation{Promise: f.promise, Undecided: true,
					Text: "the operations of " + name + " are too many or too entangled for the time allowed"})
			}
		}
		if f.full() {
			break
		}
	}
	return f.found
}

func (c Linearizable) run(steps []step) porcupine.CheckResult {
	operations := make([]porcupine.Operation, len(steps))
	for i, s := range placed(steps) {
		operations[i] = porcupine.Operation{Input: s, Call: int64(s.Start), Return: int64(s.until())}
	}
	timeout := c.Timeout
	if timeout == 0 {
		timeout = 10 * time.Second
	}
	return porcupine.CheckOperationsTimeout(model, operations, timeout)
}

// explain reports the first response that makes the history non-linearizable. Either that response is wrong, or it
// exposes an earlier one as wrong.
func (c Linearizable) explain(f *findings, name string, steps []step) {
	completed := slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return !s.recorded.completed() })
	slices.SortFunc(completed, func(a, b step) int { return cmp.Compare(a.End, b.End) })
	first := sort.Search(len(completed)-1, func(i int) bool {
		return c.run(upTo(steps, completed[i].End)) == porcupine.Illegal
	})
	wrong := completed[first].recorded
	f.add(append(around(steps, wrong), wrong),
		"no order of the operations on %s explains the response of operation #%d", name, wrong.ID)
}

// around returns the context that usually explains a wrong response: the write of the version it returned, the most
// recently completed operations, and the concurrent ones.
func around(steps []step, wrong Operation) []Operation {
	const shown = 8
	var earlier, meanwhile, others []Operation
	for _, s := range steps {
		o := s.recorded
		switch {
		case o.ID == wrong.ID:
		case o.writes() && o.acknowledged() && o.Version == wrong.Version:
			others = append(others, o)
		case o.completed() && o.End < wrong.End:
			earlier = append(earlier, o)
		case o.Start < wrong.End:
			meanwhile = append(meanwhile, o)
		}
	}
	slices.SortFunc(earlier, func(a, b Operation) int { return cmp.Compare(b.End, a.End) })
	slices.SortFunc(meanwhile, func(a, b Operation) int { return cmp.Compare(b.Start, a.Start) })
	return slices.Concat(others, earlier[:min(shown, len(earlier))], meanwhile[:min(shown, len(meanwhile))])
}

// upTo returns the prefix of the history at the given time. Steps still in flight get the outcome Unknown.
func upTo(steps []step, at time.Duration) []step {
	var known []step
	for _, s := range steps {
		switch {
		case s.Start > at:
		case s.End <= at || s.Outcome == Unknown:
			known = append(known, s)
		case s.Kind != Read && s.possible():
			s.Outcome = Unknown
			known = append(known, s)
		}
	}
	return known
}

// step is an operation annotated for the model.
type step struct {
	Operation
	recorded Operation
	foreign  bool // no known write produced the version that this step read or expects

	certain int // number of steps with a known outcome in the whole history; see perhaps
	class   class
	rank    int // position among the steps of the same class, sorted by start
}

// until returns the latest time at which the step can have taken effect.
func (s step) until() time.Duration {
	if s.completed() {
		return s.End
	}
	return math.MaxInt64
}

// newSteps converts a key's operations to steps, omitting those that do not constrain the order.
func newSteps(key History) []step {
	seen, owned := sightings(key)
	var steps []step
	for _, recorded := range key {
		o := recorded
		if first, ok := seen[o.Value]; ok && o.writes() && o.Outcome == Unknown && first.End >= o.Start {
			// A client read the value, so the write took effect before that read returned.
			o.Outcome, o.Version, o.End = OK, first.Version, first.End
		}
		s := step{Operation: o, recorded: recorded, foreign: !owned[o.Version]}
		if o.Kind == CAS && o.Outcome != Conflict {
			s.foreign = !owned[o.Expect]
		}
		if s.telling() {
			steps = append(steps, s)
		}
	}
	slices.SortFunc(steps, func(a, b step) int { return cmp.Compare(a.Start, b.Start) })
	return prune(steps)
}

// sightings returns, in seen, the first completed operation that wrote or read each value and, in owned, the versions
// of all known writes. If some writes leave the value unchanged, a value no longer identifies its write, and seen is
// empty.
func sightings(key History) (seen map[string]Operation, owned map[proto.Version]bool) {
	seen, owned = map[string]Operation{}, map[proto.Version]bool{}
	registerOnly := !slices.ContainsFunc(key, func(o Operation) bool { return o.writes() && o.Value == "" })
	for _, o := range key {
		if o.acknowledged() && o.writes() {
			owned[o.Version] = true
		}
		if first, ok := seen[o.Value]; registerOnly && o.acknowledged() && o.Version > 0 && (!ok || o.End < first.End) {
			seen[o.Value] = o
		}
	}
	for _, o := range key {
		if first, ok := seen[o.Value]; ok && o.writes() {
			owned[first.Version] = true
		}
	}
	return seen, owned
}

// telling reports whether the step constrains the order. Lease operations do not, because a save under a lease is
// recorded as a CAS.
func (s step) telling() bool {
	if s.Kind == Take || s.Kind == Free {
		return false
	}
	switch s.Outcome {
	case OK:
		return s.Kind != Read || s.Level == Latest
	case Absent:
		return s.Level == Latest
	case Conflict:
		return s.Kind == CAS
	case Unknown:
		return s.Kind != Read
	default:
		return false
	}
}

// prune drops indeterminate writes that no operation can have observed. They cannot affect any response, and only
// lengthen the search.
func prune(steps []step) []step {
	values := valuesRead(steps)
	unnoticed := func(s step) bool { return s.writes() && s.Outcome == Unknown && !values[s.Value] }
	for _, s := range steps {
		// No known write produced the version that s read or expects. Any unobserved write may have, so keep them all.
		sees := s.Kind == CAS || s.Kind == Read && s.Outcome == OK
		if sees && s.foreign && !unnoticed(s) {
			return steps
		}
	}
	return slices.DeleteFunc(steps, unnoticed)
}

func valuesRead(steps []step) map[string]bool {
	values := map[string]bool{}
	for _, s := range steps {
		if s.Kind == Read && s.Outcome == OK && s.Value != "" {
			values[s.Value] = true
		}
	}
	return values
}

// class groups indeterminate steps that are interchangeable, so the model tries them only in invocation order. Steps of
// class distinct may differ in effect and are tried in every order.
type class uint8

const (
	distinct class = iota
	unread         // writes of values that no client has read
	aside          // writes that do not change the value
	removal        // deletes
	classes
)

// placed returns a copy of steps with the model's fields certain, class and rank filled in.
func placed(steps []step) []step {
	steps = slices.Clone(steps)
	values := valuesRead(steps)
	certain, ranks := 0, [classes]int{}
	for i := range steps {
		s := &steps[i]
		switch {
		case s.Outcome != Unknown:
			certain++
		case s.Kind == Delete:
			s.class = removal
		case s.Kind == Write && s.Version == 0 && s.Value == "":
			s.class = aside
		case s.Kind == Write && s.Version == 0 && !values[s.Value]:
			s.class = unread
		}
		s.rank = ranks[s.class]
		ranks[s.class]++
	}
	for i := range steps {
		steps[i].certain = certain
	}
	return steps
}
