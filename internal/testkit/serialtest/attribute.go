package serialtest

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// ByAttribute describes a store that saves each attribute separately, like those of Spring Session. A save applies the
// request's assignments and deletions to the stored session, whatever the request has read.
//
// The zero value is Spring Session on Redis, and each stored state must be exactly the one that Redis would have.
// klatch differs in four ways. It may leave out an unchanged object. It protects an action's change, and one under the
// lock, from a request that has read the older value. It validates an action's first save against other actions, and
// the saves that overlap a rotation.
type ByAttribute struct {
	// SkipsUnchanged means that putting back an object that the request has read, and left unchanged, is no write.
	SkipsUnchanged bool
	// DeleteReads means that a deletion returns the old value, and so counts as a read, as on WebFlux.
	DeleteReads bool
}

// ErrNotMerged is the violation that only [History.RunByAttribute] reports.
var ErrNotMerged = errors.New("a store that saves each attribute would have another session")

// RunByAttribute is like [History.Run] for such a store. Its sessions must be [Editor]s.
func (h History) RunByAttribute(store Store, rule ByAttribute) (Result, error) {
	r := h.newRun(store)
	r.byAttribute = &rule
	return r.takeTurns()
}

// recorder is a [Session] that notes what its request reads and writes.
type recorder struct {
	Session
	rule     *ByAttribute
	snapshot State           // what the request has loaded, with the writes that it has saved
	writes   State           // since its last save; "" is a deletion
	replaced map[string]bool // the writes that are more than putting back an object
	read     map[string]bool // the attributes whose stored values it has got, or whose saved objects it holds

	overtaken      bool // another request has changed the session, since this one began
	overlapsLock   bool // it has done so under the lock
	overlapsAction bool // an action has changed the session at or after that point, and is protected
	rotated        bool
	saved          bool // one of its saves has had writes
	refused        bool // an explicit save has failed
}

func newRecorder(session Session, rule *ByAttribute, loaded State) *recorder {
	return &recorder{
		Session: session, rule: rule, snapshot: loaded,
		writes: State{}, replaced: map[string]bool{}, read: map[string]bool{},
	}
}

func (s *recorder) Get(name string) string {
	s.noteRead(name)
	return s.Session.Get(name)
}

func (s *recorder) Values() State {
	values := s.Session.Values()
	for name := range values {
		s.noteRead(name)
	}
	return values
}

func (s *recorder) noteRead(name string) {
	if _, written := s.writes[name]; !written {
		s.read[name] = true
	}
}

func (s *recorder) Set(name, value string) {
	s.writes[name] = value
	s.replaced[name] = true
	s.Session.Set(name, value)
}

func (s *recorder) Delete(name string) {
	if s.rule.DeleteReads {
		s.noteRead(name)
	}
	s.writes[name] = ""
	s.replaced[name] = true
	s.Session.Delete(name)
}

// Clear deletes only what the request sees, since these stores have no call that deletes everything.
func (s *recorder) Clear() {
	for _, name := range s.Names() {
		s.Delete(name)
	}
}

func (s *recorder) Edit(name, object string) {
	s.writes[name] = object
	s.Session.(Editor).Edit(name, object)
}

func (s *recorder) PutBack(name, object string) {
	s.writes[name] = object
	s.Session.(Editor).PutBack(name, object)
}

func (s *recorder) Save() bool {
	s.refused = !s.Session.Save()
	return !s.refused
}

func (s *recorder) Rotate() bool {
	s.rotated = true
	return s.Session.Rotate()
}

// takeWrites returns the writes that a save has to apply, and begins to collect those of the next save.
func (s *recorder) takeWrites() State {
	writes := maps.Clone(s.writes)
	if s.rule.SkipsUnchanged {
		maps.DeleteFunc(writes, func(name, value string) bool { return !s.replaced[name] && value == s.snapshot[name] })
	}
	clear(s.writes)
	clear(s.replaced)
	return writes
}

// with returns a state after some writes, in which "" is a deletion.
func (s State) with(writes State) State {
	next := maps.Clone(s)
	maps.Copy(next, writes)
	maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
	return next
}

// checkMerge checks the states after a save by a request.
func (r *run) checkMerge(request int, states []State) error {
	session := r.recorders[request]
	onRedis := r.latest.with(session.writes)
	writes := session.takeWrites()
	if r.rotated {
		return r.checkAfterRotation(session, writes, states)
	}

	kept, protected := r.protect(request, writes)
	session.saved = session.saved || len(writes) > 0
	if protected {
		r.result.Protected++
	} else if !maps.Equal(r.latest.with(writes), onRedis) {
		r.result.Skipped++
	}

	want := r.latest.with(kept)
	if len(states) == 0 || !maps.Equal(states[0], want) {
		return fmt.Errorf("%w: got %v, want %v", ErrNotMerged, states, want)
	}
	session.snapshot = session.snapshot.with(kept)
	for name, value := range kept {
		if strings.HasPrefix(value, "{") {
			session.noteRead(name)
		}
	}
	if !maps.Equal(want, r.latest) {
		r.noteChange(request)
	}
	return nil
}

// protect returns the writes that a request's save may apply, and whether a protected change has ruled out any.
func (r *run) protect(request int, writes State) (kept State, protected bool) {
	session, isAction := r.recorders[request], r.Requests[request].Method == http.MethodPost
	redirects := r.Requests[request].Status != http.StatusOK
	refused := session.refused // an explicit save that does not know the response counts as an action
	kept = maps.Clone(writes)
	differs := func(name string) bool { // two actions that replace an object alike may both have added to it
		counts := isAction && session.read[name] && session.snapshot[name] != "" && isObject(writes[name])
		return writes[name] != r.latest[name] || counts
	}
	hasChange, isOutdated := false, false
	for _, name := range names {
		value, written := writes[name]
		hasChange = hasChange || (written && value != session.snapshot[name] && differs(name))
		isOutdated = isOutdated || (session.read[name] && r.latest[name] != session.snapshot[name])
	}
	if isAction && session.overlapsAction && !session.saved && hasChange && isOutdated {
		return nil, true
	}
	for name, value := range writes {
		if !session.read[name] || r.latest[name] == session.snapshot[name] {
			continue
		}
		if session.overlapsLock {
			delete(kept, name)
			refused = refused || isAction || redirects
		} else if session.overlapsAction && differs(name) {
			delete(kept, name)
			refused = refused || (isAction && value != session.snapshot[name])
		}
	}
	protected = len(kept) < len(writes)
	if protected && refused {
		return nil, true
	}
	return kept, protected
}

// noteChange tells all requests that one has changed the session.
func (r *run) noteChange(request int) {
	byAction := r.Actions.Protected && r.Requests[request].Method == http.MethodPost
	for index, other := range r.recorders {
		other.overtaken = other.overtaken || index != request
		other.overlapsLock = other.overlapsLock || r.Requests[request].Locked
		other.overlapsAction = other.overlapsAction || (byAction && other.overtaken)
	}
}

// checkAfterRotation is less exact, since only the store knows which ID a save has gone to. A new state must be a merge
// into an earlier state, or follow from an earlier state by requests that run one at a time. A request that has rotated
// the ID itself can only do the latter.
func (r *run) checkAfterRotation(session *recorder, writes State, states []State) error {
	for _, state := range states {
		leadsToState := func(earlier State) bool {
			merges := !session.rotated && maps.Equal(earlier.with(writes), state)
			return merges || r.reaches(earlier, state, r.begun)
		}
		if !slices.ContainsFunc(r.stored, leadsToState) {
			return fmt.Errorf("%w: %v", ErrUnreachable, state)
		}
	}
	return nil
}
