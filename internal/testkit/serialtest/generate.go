package serialtest

import (
	"math/rand/v2"
	"net/http"
	"slices"
)

// History is the requests of one browser, and how they overlap.
type History struct {
	Initial  State // not empty
	Requests []Request
	// Turns has indexes of Requests. A request has one turn to begin, one for each step, and one to end.
	Turns []int

	Actions Actions // says what a run demands for them
	// MergesObjects allows a save that only writes Java's objects to merge, whatever its request has read.
	MergesObjects bool
}

// There are few names and constants, so that requests often meet, and often write the value that is already there.
// An operation is listed as often as its weight.
var (
	names     = []string{"a", "b", "c", "d"}
	constants = []string{`"v"`, `true`, `false`, `null`, `{"x":"v"}`}
	readOps   = []Op{Get, Get, Get, Get, Get, Get, ListNames, ListValues}
	writeOps  = []Op{
		Derive, Derive, Derive, Derive, Derive, Derive, Set, Set, Set, Set, Delete, Delete, Delete,
		DeriveMember, DeriveMember, DeleteMember, Default, Clear,
	}
)

// Generate returns the history for a seed, which has two to four requests. Its handlers lack the operations in without.
func Generate(seed uint64, without ...Op) History {
	random := rand.New(rand.NewPCG(seed, 0))
	h := History{Initial: State{}}
	for range len(names) {
		h.Initial[pick(random, names)] = pick(random, constants)
	}
	for range 2 + random.IntN(3) {
		h.Requests = append(h.Requests, Request{
			Method: pick(random, []string{http.MethodGet, http.MethodPost}),
			Status: pick(random, []int{http.StatusOK, http.StatusSeeOther}),
			Steps:  slices.DeleteFunc(randomSteps(random), func(s Step) bool { return slices.Contains(without, s.Op) }),
		})
	}
	h.Turns = randomTurns(random, h.Requests)
	return h
}

// WithLockedForms returns the history on a site that locks every POST. Those requests save only when they end, because
// some frameworks release the lock at an explicit save or a rotation.
func (h History) WithLockedForms(seed uint64) History {
	return h.rewrite(seed, func(_ int, r *Request) {
		if r.Method == http.MethodPost {
			r.Locked = true
			r.Steps = slices.DeleteFunc(r.Steps, Step.saves)
		}
	})
}

// WithRotations returns a history in which all requests but the first rotate the ID, and save only when they end.
// So any two requests that overlap do so across a rotation.
func (h History) WithRotations(seed uint64) History {
	return h.rewrite(seed, func(index int, r *Request) {
		if index > 0 {
			r.Steps = append(slices.DeleteFunc(r.Steps, Step.saves), Step{Op: Rotate})
		}
	})
}

// WithOneSave returns the history for servlets, which save explicitly by sending the response's headers. After that, a
// request can neither do so again, nor get a new ID.
func (h History) WithOneSave(seed uint64) History {
	return h.rewrite(seed, func(_ int, r *Request) {
		saved := false
		r.Steps = slices.DeleteFunc(r.Steps, func(s Step) bool {
			tooLate := saved && s.saves()
			saved = saved || s.Op == Save
			return tooLate
		})
	})
}

// rewrite returns a copy of the history with changed requests, which take new turns.
func (h History) rewrite(seed uint64, change func(index int, r *Request)) History {
	h.Requests = slices.Clone(h.Requests)
	for i := range h.Requests {
		r := &h.Requests[i]
		r.Steps = slices.Clone(r.Steps)
		change(i, r)
	}
	h.Turns = randomTurns(rand.New(rand.NewPCG(seed, 1)), h.Requests)
	return h
}

func randomSteps(random *rand.Rand) (steps []Step) {
	add := func(count int, ops ...Op) {
		for range count {
			steps = append(steps, randomStep(random, pick(random, ops)))
		}
	}
	if random.IntN(8) == 0 {
		add(2, readOps...)
		return steps
	}
	for round := range pick(random, []int{1, 1, 1, 2, 2, 3}) {
		if round > 0 && random.IntN(4) > 0 {
			add(1, Save)
		}
		add(random.IntN(3), readOps...)
		add(1+random.IntN(2), writeOps...)
	}
	if random.IntN(8) == 0 {
		steps = slices.Insert(steps, random.IntN(len(steps)+1), Step{Op: Rotate})
	}
	return steps
}

func randomStep(random *rand.Rand, op Op) Step {
	switch op {
	case Get, Derive, Delete:
		return Step{Op: op, Name: pick(random, names)}
	case Set, Default:
		return Step{op, pick(random, names), pick(random, constants)}
	case DeriveMember, DeleteMember:
		return Step{op, pick(random, names), pick(random, []string{"x", "y"})}
	default:
		return Step{Op: op}
	}
}

// randomTurns lets the requests run in bursts. After a uniform shuffle, nearly all would begin before the first save.
func randomTurns(random *rand.Rand, requests []Request) (turns []int) {
	var remaining []int
	for _, r := range requests {
		remaining = append(remaining, len(r.Steps)+2)
	}
	for slices.Max(remaining) > 0 {
		i := random.IntN(len(requests))
		for range min(1+random.IntN(5), remaining[i]) {
			turns = append(turns, i)
			remaining[i]--
		}
	}
	return turns
}

func pick[T any](random *rand.Rand, choices []T) T { return choices[random.IntN(len(choices))] }
