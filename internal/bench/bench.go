// Package bench is the load generator behind klatch bench. Each benchmark, in a subpackage, describes its load as
// [Workload] values and collects latencies in a [Recorder]. Package launch starts the servers under test, and package
// report renders the results.
package bench

import (
	"errors"
	"fmt"
)

// Logf reports the progress of a benchmark, one line per call.
type Logf func(format string, args ...any)

// ErrOptions is wrapped by all errors about invalid options.
var ErrOptions = errors.New("invalid options")

// Invalid returns an error that wraps [ErrOptions].
func Invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrOptions, fmt.Errorf(format, args...))
}

// InRange checks that a flag has at least one value, and that all its values are from lo to hi.
func InRange(flag string, lo, hi int, values ...int) error {
	if len(values) == 0 {
		return Invalid("%s: give at least one number", flag)
	}
	for _, v := range values {
		if v < lo || v > hi {
			return Invalid("%s %d: use %d to %d", flag, v, lo, hi)
		}
	}
	return nil
}
