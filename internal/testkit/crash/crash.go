// Package crash models what clients may read after a store has lost writes that were not durable.
package crash

import (
	"fmt"
	"slices"
)

// Absent is the state of a subject that does not exist.
const Absent = "absent"

// Model tracks the states that a crash may leave. S identifies something that a client can read.
type Model[S comparable] struct {
	read   func(S) string
	states map[S][]string // the current one last
}

// NewModel returns a model without subjects. read returns the current state of one.
func NewModel[S comparable](read func(S) string) *Model[S] {
	return &Model[S]{read: read, states: map[S][]string{}}
}

// Keep notes that the current state of the subjects must survive a crash.
func (m *Model[S]) Keep(subjects ...S) {
	for _, s := range subjects {
		m.states[s] = []string{m.read(s)}
	}
}

// Updated notes a write that a crash may undo, unless it has created the subject.
func (m *Model[S]) Updated(s S) {
	m.states[s] = slices.DeleteFunc(m.states[s], func(state string) bool { return state == Absent })
	m.states[s] = append(m.states[s], m.read(s))
}

// Check reads all subjects after a crash. It returns those that have lost updates, or an error for a forbidden state.
func (m *Model[S]) Check() (lost []S, err error) {
	for s, allowed := range m.states {
		got := m.read(s)
		if !slices.Contains(allowed, got) {
			return nil, fmt.Errorf("%v is %q after a crash, want one of %q", s, got, allowed)
		}
		if got != allowed[len(allowed)-1] {
			lost = append(lost, s)
		}
		m.states[s] = []string{got}
	}
	return lost, nil
}
