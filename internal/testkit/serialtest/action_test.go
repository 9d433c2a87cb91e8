package serialtest

import (
	"errors"
	"maps"
	"net/http"
	"testing"
)

// firstWinsStore saves nothing from an outdated snapshot. Only if it is honest does the response say so.
type firstWinsStore struct {
	memoryStore
	honest bool
}

type firstWinsSession struct {
	memorySession
	honest, lost bool
}

func (s *firstWinsStore) Begin(request Request) Session {
	return &firstWinsSession{memorySession: *s.memoryStore.Begin(request).(*memorySession), honest: s.honest}
}

func (s *firstWinsSession) End()            { s.Save() }
func (s *firstWinsSession) Succeeded() bool { return !s.lost || !s.honest }

func (s *firstWinsSession) Save() bool {
	s.lost = s.lost || !maps.Equal(s.store.state, s.snapshot)
	return !s.lost && s.memorySession.Save()
}

func lastWins(_, _, own State) State { return own }

func TestRunFindsLostActions(t *testing.T) {
	for _, test := range []struct {
		name         string
		store        func(State) Store
		want         error
		wantRefusals bool
	}{
		{"overwriting", func(s State) Store { return &memoryStore{s, lastWins} }, ErrLost, false},
		{"dropping", func(s State) Store { return &firstWinsStore{memoryStore{s, lastWins}, false} }, ErrLost, false},
		{"refusing", func(s State) Store { return &firstWinsStore{memoryStore{s, lastWins}, true} }, nil, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var got error
			var total Result
			for seed := uint64(0); seed < 500 && got == nil; seed++ {
				h := Generate(seed)
				h.Actions.Protected = true
				var result Result
				result, got = h.Run(test.store(h.Initial))
				total.Add(result)
			}
			if !errors.Is(got, test.want) || (total.Refused > 0) != test.wantRefusals {
				t.Errorf("got %+v and the error %v, want %v, and refusals: %t",
					total, got, test.want, test.wantRefusals)
			}
		})
	}
}

// The first request saves last, on a store where the last save wins.
func TestRunExcusesOnlyTheExceptions(t *testing.T) {
	read, write := Step{Op: Get, Name: "a"}, Step{Op: Derive, Name: "a"}
	for _, test := range []struct {
		name       string
		slow       []Step
		fastMethod string
		wantLost   int
	}{
		{"an outdated value", []Step{read, write}, http.MethodPost, 1},
		{"another attribute", []Step{{Op: Derive, Name: "b"}}, http.MethodPost, 1},
		{"a blind assignment", []Step{write}, http.MethodPost, 0},
		{"a rotation", []Step{read, write, {Op: Rotate}}, http.MethodPost, 0},
		{"the change of a page", []Step{read, write}, http.MethodGet, 0},
	} {
		h := History{
			Initial: State{"a": "1"},
			Requests: []Request{
				{Method: http.MethodPost, Steps: test.slow}, {Method: test.fastMethod, Steps: []Step{write}},
			},
			Turns: append([]int{0, 1, 1, 1}, make([]int, len(test.slow)+1)...),
		}
		if got, err := h.Run(&memoryStore{h.Initial, lastWins}); err != nil || got.Lost != test.wantLost {
			t.Errorf("%s: got %d losses and the error %v, want %d and none", test.name, got.Lost, err, test.wantLost)
		}
	}
}
