package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var (
	// ErrViolated is wrapped by [Violations] if the history violates a guarantee.
	ErrViolated = errors.New("a promise was broken")

	// ErrUndecided is wrapped by [Violations] if a checker timed out. Raise its timeout, or record fewer operations per
	// key.
	ErrUndecided = errors.New("the checker ran out of time")
)

// Checker checks a history against one guarantee.
type Checker interface {
	// Check returns at most [MaxViolations] violations.
	Check(h History) []Violation
}

// MaxViolations caps the violations returned by one checker, since a single bug often affects thousands of operations.
const MaxViolations = 10

// Violation describes how a guarantee was violated.
type Violation struct {
	// Promise names the guarantee.
	Promise string
	// Text describes the problem.
	Text string
	// Operations is the counterexample, sorted by start time.
	Operations []Operation
	// Undecided is true if the checker timed out without a verdict.
	Undecided bool
}

// String formats the violation, followed by one line per operation.
func (v Violation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", v.Promise, v.Text)
	for _, o := range v.Operations {
		fmt.Fprintf(&b, "\n\t%s", o)
	}
	return b.String()
}

// Violations is the error that [Check] returns. It wraps ErrViolated or ErrUndecided.
type Violations []Violation

// Error implements error.
func (v Violations) Error() string {
	texts := []string{}
	for _, violation := range v {
		texts = append(texts, violation.String())
	}
	return fmt.Sprintf("%v:\n%s", v.Unwrap(), strings.Join(texts, "\n"))
}

// Unwrap returns ErrViolated, or ErrUndecided if all violations are undecided.
func (v Violations) Unwrap() error {
	if slices.ContainsFunc(v, func(v Violation) bool { return !v.Undecided }) {
		return ErrViolated
	}
	return ErrUndecided
}

// Check runs the checkers and returns their [Violations], or nil if there are none.
func Check(h History, checkers ...Checker) error {
	var found Violations
	for _, checker := range checkers {
		found = append(found, checker.Check(h)...)
	}
	if len(found) == 0 {
		return nil
	}
	return found
}

// findings collects the violations of one guarantee.
type findings struct {
	promise string
	found   []Violation
}

func (f *findings) full() bool { return len(f.found) >= MaxViolations }

func (f *findings) add(operations []Operation, format string, args ...any) {
	if f.full() {
		return
	}
	operations = slices.Clone(operations)
	slices.SortStableFunc(operations, func(a, b Operation) int { return cmp.Compare(a.Start, b.Start) })
	f.found = append(f.found, Violation{Promise: f.promise, Text: fmt.Sprintf(format, args...), Operations: operations})
}
