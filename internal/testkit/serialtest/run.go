package serialtest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Store is the system under test, with one session that has the history's initial state.
type Store interface {
	// Begin starts a request, and loads its session. It returns nil to skip the request, as it must if a rotation has
	// left the browser without a session.
	Begin(Request) Session
	// Stored returns what is stored under each ID that the session has had, unless that ID has ended. The browser's
	// current ID comes first.
	Stored() []State
}

// The violations that [History.Run] reports.
var (
	ErrUnreachable = errors.New("no requests, run one at a time, produce this session")
	ErrUndone      = errors.New("a change that was made under the lock has been undone")
	ErrNotSaved    = errors.New("a request that ran alone was not saved")
)

// Result shows that a run was not vacuous. A store that saves nothing, for example, never stores an unreachable state.
type Result struct {
	Lone   int // requests that ended before the first overlap, and were saved in full
	Locked int // requests that changed the session under the lock, while another was in flight
	Merged int // stored states that combine overlapping requests; a store that saves whole sessions has none

	Refused int // actions whose response has not confirmed their save
	Lost    int // saves that have dropped or overwritten an action's change; see [Actions]

	// Only RunByAttribute counts these.
	Skewed    int // stored states that no requests produce one at a time
	Skipped   int // saves that differ from those on Redis, because they have left out an unchanged object
	Protected int // saves that have lost to an action's change, or to one under the lock
}

// Add adds the counts of another run.
func (r *Result) Add(other Result) {
	r.Lone += other.Lone
	r.Locked += other.Locked
	r.Merged += other.Merged
	r.Refused += other.Refused
	r.Lost += other.Lost
	r.Skewed += other.Skewed
	r.Skipped += other.Skipped
	r.Protected += other.Protected
}

// Run runs the history on a store, one step at a time, and checks what is stored after each save. An error has a trace.
func (h History) Run(store Store) (Result, error) {
	return h.newRun(store).takeTurns()
}

func (h History) newRun(store Store) *run {
	return &run{
		History: h, store: store, running: map[int]*handler{}, recorders: map[int]*recorder{},
		stored: []State{h.Initial}, roots: []State{h.Initial}, serial: h.Initial, latest: h.Initial,
		ledger: newLedger(),
	}
}

func (r *run) takeTurns() (Result, error) {
	turns := make([]int, len(r.Requests))
	for pending := slices.Clone(r.Turns); len(pending) > 0; {
		next := slices.IndexFunc(pending, func(request int) bool { return !r.waitsForLock(request, turns[request]) })
		request := pending[next]
		pending = slices.Delete(pending, next, next+1)
		if err := r.takeTurn(request, turns[request]); err != nil {
			for _, other := range r.running {
				other.session.End()
			}
			return r.result, fmt.Errorf("%w\ninitial %v\n%s", err, r.Initial, strings.Join(r.trace, "\n"))
		}
		turns[request]++
	}
	return r.result, nil
}

// run is the progress of [History.Run].
type run struct {
	History
	store   Store
	begun   []int
	running map[int]*handler
	ledger  *ledger

	byAttribute *ByAttribute      // nil if all states must be serial
	recorders   map[int]*recorder // of the requests that have begun; only with byAttribute

	stored   []State // all states so far
	roots    []State // the initial state, and those that only History.MergesObjects allows
	unmerged []State // what each request makes of the states that it may have loaded
	serial   State   // the only correct state; nil once requests have overlapped
	latest   State   // under the browser's current ID

	// locked is the result of the last locked request that has changed the session, or nil. Any later state must follow
	// from it. That no longer holds once a request has rotated the ID, since a login may replace anything.
	locked  State
	ended   []int // the requests that had ended by then
	rotated bool

	trace  []string
	result Result
}

// waitsForLock reports whether a turn needs the lock while another request holds it.
func (r *run) waitsForLock(request, turn int) bool {
	steps := r.Requests[request].Steps
	needsLock := r.Requests[request].Locked
	if turn > 0 {
		needsLock = turn > len(steps) || steps[turn-1].saves()
	}
	for other := range r.running {
		if other != request && r.Requests[other].Locked {
			return needsLock
		}
	}
	return false
}

func (r *run) takeTurn(request, turn int) error {
	steps := r.Requests[request].Steps
	switch {
	case turn == 0:
		r.begin(request)
		return nil
	case r.running[request] == nil: // skipped or refused
		return nil
	case turn > len(steps):
		return r.end(request)
	}
	step := steps[turn-1]
	r.logf("r%d %v", request, step)
	r.rotated = r.rotated || step.Op == Rotate
	if !r.running[request].do(step) {
		r.logf("r%d is refused", request)
		return r.end(request)
	}
	if step.saves() {
		return r.check(request, r.store.Stored())
	}
	return nil
}

func (r *run) begin(request int) {
	session := r.store.Begin(r.Requests[request])
	if session == nil {
		return
	}
	r.logf("r%d begins a %s", request, r.Requests[request].Method)
	if len(r.running) > 0 {
		r.serial = nil
	}
	r.begun = append(r.begun, request)
	session = r.ledger.watch(request, session, r.latest)
	if r.byAttribute != nil {
		r.recorders[request] = newRecorder(session, r.byAttribute, r.latest)
		session = r.recorders[request]
	}
	r.running[request] = &handler{session: session, index: request}
	for _, state := range r.stored {
		r.unmerged = append(r.unmerged, r.runAlone(request, state)...)
	}
}

func (r *run) end(request int) error {
	r.logf("r%d ends with %d", request, r.Requests[request].Status)
	r.running[request].session.End()
	delete(r.running, request)
	states := r.store.Stored()
	if r.serial != nil {
		saved := r.runAlone(request, r.serial)
		r.serial = saved[len(saved)-1]
		if len(states) == 0 || !maps.Equal(states[0], r.serial) {
			return fmt.Errorf("%w: got %v, want %v", ErrNotSaved, states, r.serial)
		}
		r.result.Lone++
	}
	if r.Requests[request].Locked && len(states) > 0 && !maps.Equal(states[0], r.latest) {
		r.locked = states[0]
		r.ended = slices.DeleteFunc(slices.Clone(r.begun), func(other int) bool { return r.running[other] != nil })
		r.result.Locked += min(len(r.running), 1)
	}
	if err := r.check(request, states); err != nil {
		return err
	}
	return r.checkResponse(request)
}

// checkLockedChange checks that the latest state follows from the last change under the lock.
func (r *run) checkLockedChange() error {
	hadEnded := func(request int) bool { return slices.Contains(r.ended, request) }
	later := slices.DeleteFunc(slices.Clone(r.begun), hadEnded)
	if r.locked == nil || r.rotated || r.byAttribute != nil || r.reaches(r.locked, r.latest, later) {
		return nil
	}
	if contains(r.roots[1:], r.latest) {
		r.locked = r.latest // the merge has replaced nothing
		return nil
	}
	return fmt.Errorf("%w: %v does not follow from %v", ErrUndone, r.latest, r.locked)
}

// check checks the states after a save by a request.
func (r *run) check(request int, states []State) error {
	r.logf("   stored %v", states)
	if r.byAttribute != nil {
		if err := r.checkMerge(request, states); err != nil {
			return err
		}
	}
	for _, state := range states {
		if contains(r.stored, state) {
			continue
		}
		if !slices.ContainsFunc(r.roots, func(root State) bool { return r.reaches(root, state, r.begun) }) {
			if r.mergesObjects(request, state) {
				r.roots = append(r.roots, state)
			} else if r.byAttribute == nil {
				return fmt.Errorf("%w: %v", ErrUnreachable, state)
			}
			r.result.Skewed++
		}
		r.stored = append(r.stored, state)
		if !contains(r.unmerged, state) {
			r.result.Merged++
		}
	}
	if len(states) > 0 {
		if err := r.checkOverwrite(request, states[0]); err != nil {
			return err
		}
		r.latest = states[0]
	}
	return r.checkLockedChange()
}

// mergesObjects reports whether a state adds a request's objects to the latest, and replaces no other request's.
func (r *run) mergesObjects(request int, state State) bool {
	s := r.ledger.sessions[request]
	return r.MergesObjects && !slices.ContainsFunc(differences(r.latest, state), func(name string) bool {
		return !isObject(state[name]) || state[name] != s.own[name] || r.latest[name] != s.base[name]
	})
}

// isObject reports whether Java serializes a value. An enum stands for null.
func isObject(value string) bool { return strings.HasPrefix(value, "{") || value == "null" }

func (r *run) logf(format string, args ...any) {
	r.trace = append(r.trace, fmt.Sprintf(format, args...))
}
