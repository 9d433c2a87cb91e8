package serialtest

import (
	"maps"
	"slices"
)

// model is the [Session] of a request that runs alone.
type model State

func (m model) Get(name string) string { return m[name] }
func (m model) Names() []string        { return slices.Collect(maps.Keys(m)) }
func (m model) Values() State          { return State(m) }
func (m model) Set(name, value string) { m[name] = value }
func (m model) Delete(name string)     { delete(m, name) }
func (m model) Clear()                 { clear(m) }
func (model) Save() bool               { return true }
func (model) Rotate() bool             { return true }
func (model) End()                     {}

// runAlone runs a request on a state, and returns the state at each of its saves. The last is that of the response.
func (h History) runAlone(request int, from State) (saved []State) {
	state := State{}
	maps.Copy(state, from)
	alone := handler{session: model(state), index: request}
	for _, step := range h.Requests[request].Steps {
		alone.do(step)
		if step.saves() {
			saved = append(saved, maps.Clone(state))
		}
	}
	return append(saved, state)
}

// reaches reports whether some of the requests lead from one state to the other, if they run one at a time, in any
// order, and each up to any of its saves.
func (h History) reaches(from, to State, requests []int) bool {
	if maps.Equal(from, to) {
		return true
	}
	for i, request := range requests {
		others := slices.Concat(requests[:i], requests[i+1:])
		for _, next := range h.runAlone(request, from) {
			if h.reaches(next, to, others) {
				return true
			}
		}
	}
	return false
}

func contains(states []State, state State) bool {
	return slices.ContainsFunc(states, func(s State) bool { return maps.Equal(s, state) })
}
