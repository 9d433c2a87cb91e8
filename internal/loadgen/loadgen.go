// Package loadgen is the load generator behind klatch bench. Each benchmark is a function that receives a [Runner],
// describes its load as [Workload] values and collects latencies in a [Recorder]. Package launch starts the servers
// under test, and package report renders the results.
package loadgen

import (
	"errors"
	"fmt"
)

// ErrOptions is wrapped by all errors about invalid options.
var ErrOptions = errors.New("invalid options")

// Invalid returns an error that wraps [ErrOptions].
func Invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrOptions, fmt.Errorf(format, args...))
}

// InRange checks that all values of a flag are from lo to hi.
func InRange(flag string, lo, hi int, values ...int) error {
	for _, v := range values {
		if v < lo || v > hi {
			return Invalid("%s %d: use %d to %d", flag, v, lo, hi)
		}
	}
	return nil
}
