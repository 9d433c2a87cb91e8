package serialtest

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
)

// This file checks that an action, which here is a POST, keeps its changes if it succeeds. Its save must store them,
// and a request that has read an older value must not replace them.
//
// There are two exceptions. A blind assignment may replace a change, since it would also do so after that action. And
// nothing is promised once a request has rotated the ID, since a login may replace anything.

// ErrLost is the violation that a run reports only with [Actions.Protected].
var ErrLost = errors.New("a successful action has lost its change")

// Actions describes how a store treats actions. With the zero value, a run only counts the lost changes.
type Actions struct {
	// Protected means that the requests name their actions to klatch, so that none may lose a change.
	Protected bool
	// EmptyEnds means that clearing or emptying a session ends its ID, as in Flask. That counts as a rotation.
	EmptyEnds bool
}

// Responder is a [Session] whose response can report a refusal. Any other one always succeeds.
type Responder interface {
	// Succeeded reports whether the response has confirmed the request's last save. It is called after End.
	Succeeded() bool
}

// watched is a [Session] that notes what its request means to store.
type watched struct {
	Session
	own     State // what the request sees
	base    State // the same, but without its changes that have not been stored
	read    map[string]bool
	written map[string]bool
	emptied bool
}

func (s *watched) Get(name string) string {
	value := s.Session.Get(name)
	s.noteRead(name, value)
	return value
}

func (s *watched) Values() State {
	values := s.Session.Values()
	for name, value := range values {
		s.noteRead(name, value)
	}
	return values
}

func (s *watched) noteRead(name, value string) {
	s.read[name] = s.read[name] || !s.written[name]
	if s.own[name] == s.base[name] { // after a save, Go's middleware shows the other requests' changes
		s.own = s.own.with(State{name: value})
		s.base = s.base.with(State{name: value})
	}
}

func (s *watched) Set(name, value string) {
	s.noteWrite(name, value)
	s.Session.Set(name, value)
}

func (s *watched) Delete(name string) {
	s.noteWrite(name, "")
	s.Session.Delete(name)
}

func (s *watched) Clear() {
	for _, name := range names {
		s.noteWrite(name, "")
	}
	s.Session.Clear()
}

func (s *watched) noteWrite(name, value string) {
	s.written[name] = true
	s.own = s.own.with(State{name: value})
	s.emptied = s.emptied || len(s.own) == 0
}

// unsaved returns the attributes that the request has changed, and that no save has stored.
func (s *watched) unsaved() []string { return differences(s.base, s.own) }

// watchedEditor is a watched [Editor].
type watchedEditor struct {
	*watched
	Editor
}

func (s watchedEditor) Edit(name, object string) {
	s.noteWrite(name, object)
	s.Editor.Edit(name, object)
}

// ledger follows the changes of a history's actions.
type ledger struct {
	sessions map[int]*watched // by request
	authors  map[string]int   // the action that has stored an attribute's value, if any
}

func newLedger() *ledger { return &ledger{sessions: map[int]*watched{}, authors: map[string]int{}} }

// watch returns the session through which a request must make its calls.
func (l *ledger) watch(request int, session Session, loaded State) Session {
	s := &watched{Session: session, own: loaded, base: loaded, read: map[string]bool{}, written: map[string]bool{}}
	l.sessions[request] = s
	if editor, ok := session.(Editor); ok {
		return watchedEditor{s, editor}
	}
	return s
}

// save records a request's save, and returns the attributes in which it has undone an action.
func (l *ledger) save(request int, isAction bool, before, after State) (undone []string) {
	s := l.sessions[request]
	for _, name := range differences(before, after) {
		author, byAction := l.authors[name]
		blind := s.written[name] && !s.read[name]
		if byAction && author != request && s.base[name] != before[name] && !blind {
			undone = append(undone, name)
		}
		delete(l.authors, name)
		if isAction {
			l.authors[name] = request
		}
	}
	for _, name := range s.unsaved() {
		if after[name] == s.own[name] {
			s.base = s.base.with(State{name: after[name]})
		}
	}
	return undone
}

func differences(a, b State) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return a[name] == b[name] })
}

// checkOverwrite checks the state that a request's save has left under the browser's ID.
func (r *run) checkOverwrite(request int, state State) error {
	undone := r.ledger.save(request, r.Requests[request].Method == http.MethodPost, r.latest, state)
	return r.lose(undone, fmt.Sprintf("r%d has overwritten", request))
}

// checkResponse checks that an action which has ended was either saved or refused.
func (r *run) checkResponse(request int) error {
	if r.Requests[request].Method != http.MethodPost {
		return nil
	}
	s := r.ledger.sessions[request]
	if responder, ok := s.Session.(Responder); ok && !responder.Succeeded() {
		r.result.Refused++
		return nil
	}
	return r.lose(s.unsaved(), fmt.Sprintf("r%d has succeeded without saving", request))
}

// lose counts the loss of any attributes, unless a request has ended the ID.
func (r *run) lose(attributes []string, how string) error {
	idEnded := r.rotated
	for _, s := range r.ledger.sessions {
		idEnded = idEnded || (r.Actions.EmptyEnds && s.emptied)
	}
	if len(attributes) == 0 || idEnded {
		return nil
	}
	r.result.Lost++
	if !r.Actions.Protected {
		return nil
	}
	return fmt.Errorf("%w: %s %v", ErrLost, how, attributes)
}
