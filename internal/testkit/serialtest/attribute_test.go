package serialtest

import (
	"errors"
	"maps"
	"net/http"
	"strings"
	"testing"
)

// attributeStore saves each attribute, like Spring Session on Redis. Its other fields change that.
type attributeStore struct {
	state State

	skipsUnchanged bool // putting back an unchanged object is no write
	skipsEqual     bool // no assignment of an equal value is a write
	validatesReads bool // a save writes nothing if the session has changed
	protectsLocked bool // a save does not overwrite a change to what it has read if a locked save has come in between

	lockedSaves int
}

func (s *attributeStore) Stored() []State { return []State{s.state} }

func (s *attributeStore) Begin(request Request) Session {
	session := &attributeSession{store: s, request: request, lockedSaves: s.lockedSaves}
	session.model = model(maps.Clone(s.state))
	session.snapshot = s.state
	session.assigned = map[string]bool{}
	session.read = map[string]bool{}
	return session
}

type attributeSession struct {
	model
	store       *attributeStore
	request     Request
	lockedSaves int // the store's, when the request began
	snapshot    State
	assigned    map[string]bool // false if the request has only put back its object
	read        map[string]bool
}

func (s *attributeSession) Get(name string) string {
	if _, assigned := s.assigned[name]; !assigned {
		s.read[name] = true
	}
	return s.model.Get(name)
}

func (s *attributeSession) Values() State {
	for name := range s.model {
		s.Get(name)
	}
	return s.model.Values()
}

func (s *attributeSession) Set(name, value string) {
	s.model.Set(name, value)
	s.assigned[name] = true
}

func (s *attributeSession) Delete(name string) {
	s.model.Delete(name)
	s.assigned[name] = true
}

func (s *attributeSession) Edit(name, object string) { s.PutBack(name, object) }

func (s *attributeSession) PutBack(name, object string) {
	s.model.Set(name, object)
	if !s.assigned[name] {
		s.assigned[name] = false
	}
}

func (s *attributeSession) Save() bool {
	defer clear(s.assigned) // a refused change is not tried again
	return s.save(false)
}

func (s *attributeSession) End() {
	s.save(s.request.Method == http.MethodGet && s.request.Status == http.StatusOK)
}

func (s *attributeSession) save(isPage bool) bool {
	store := s.store
	if store.validatesReads && !maps.Equal(store.state, s.snapshot) {
		return true
	}
	writes := State{}
	for name, replaced := range s.assigned {
		skipsIfEqual := store.skipsEqual || (store.skipsUnchanged && !replaced)
		readIsOutdated := s.read[name] && store.state[name] != s.snapshot[name]
		protected := store.protectsLocked && store.lockedSaves > s.lockedSaves && readIsOutdated
		switch {
		case skipsIfEqual && s.model[name] == s.snapshot[name]:
		case !protected:
			writes[name] = s.model[name]
		case !isPage:
			return false
		}
	}
	next := store.state.with(writes)
	if s.request.Locked && !maps.Equal(next, store.state) {
		store.lockedSaves++
	}
	store.state = next
	s.snapshot = s.snapshot.with(writes)
	for name, value := range writes {
		s.read[name] = s.read[name] || strings.HasPrefix(value, "{")
	}
	return true
}

func TestRunByAttributeJudgesStores(t *testing.T) {
	redis := ByAttribute{}
	klatch := ByAttribute{SkipsUnchanged: true}
	for _, test := range []struct {
		name  string
		store attributeStore
		rule  ByAttribute
		want  error
	}{
		{"Redis", attributeStore{}, redis, nil},
		{"skipping unchanged objects", attributeStore{skipsUnchanged: true}, klatch, nil},
		{"skipping unchanged objects, unlike Redis", attributeStore{skipsUnchanged: true}, redis, ErrNotMerged},
		{"writing unchanged objects, unlike klatch", attributeStore{}, klatch, ErrNotMerged},
		{"skipping equal values", attributeStore{skipsEqual: true}, klatch, ErrNotMerged},
		{"validating reads", attributeStore{validatesReads: true}, redis, ErrNotMerged},
		{"locks that protect changes", attributeStore{protectsLocked: true}, redis, nil},
		{"locks that only exclude", attributeStore{}, redis, ErrNotMerged},
	} {
		t.Run(test.name, func(t *testing.T) {
			var got error
			var total Result
			for seed := uint64(0); seed < 500 && got == nil; seed++ {
				h := Generate(seed, Rotate)
				if strings.HasPrefix(test.name, "locks") {
					h = h.WithLockedForms(seed)
				}
				store := test.store
				store.state = h.Initial
				var result Result
				result, got = h.RunByAttribute(&store, test.rule)
				total.Add(result)
			}
			if !errors.Is(got, test.want) {
				t.Errorf("first error = %v, want %v", got, test.want)
			}
			exceptionsMatch := (total.Skipped > 0) == test.store.skipsUnchanged &&
				(total.Protected > 0) == test.store.protectsLocked
			if got == nil && (total.Skewed == 0 || !exceptionsMatch) {
				t.Errorf("got %+v, want write skew, and exactly the exceptions that the store has", total)
			}
		})
	}
}
