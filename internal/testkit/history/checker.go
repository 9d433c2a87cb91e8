package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var (
	// ErrViolated is wrapped by [Violations] if the history shows a broken promise.
	ErrViolated = errors.New("a promise was broken")

	// ErrUndecided is wrapped by [Violations] if a checker ran out of time. Give it more time, or record fewer
	// operations for each key.
	ErrUndecided = errors.New("the checker ran out of time")
)

// Checker looks for violations of one promise.
type Checker interface {
	// Check returns at most [MaxViolations] violations.
	Check(h History) []Violation
}

// MaxViolations is the largest number of violations that one checker returns. It keeps reports short, because one fault
// often affects thousands of operations.
const MaxViolations = 10

// Violation says how a promise was broken.
type Violation struct {
	// Promise is the name of the promise.
	Promise string
	// Text says what is wrong.
	Text string
	// Operations are the operations that show the violation, sorted by start time.
	Operations []Operation
	// Undecided is true if the checker ran out of time. It is then not known whether the promise was kept.
	Undecided bool
}

// String returns the violation, and one line for each operation.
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

// Check runs the checkers. It returns nil if none finds a violation, and otherwise [Violations].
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

// findings collects the violations of one promise.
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
