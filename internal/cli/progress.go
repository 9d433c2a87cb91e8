package cli

import (
	"fmt"
	"io"
	"time"
)

// Progress adds n to a running count.
type Progress func(n int)

// NewProgress returns a Progress that prints its count, divided by unit, at most once a second.
func NewProgress(out io.Writer, what string, unit int) Progress {
	done, shown := 0, time.Now()
	return func(n int) {
		done += n
		if time.Since(shown) >= time.Second {
			shown = time.Now()
			fmt.Fprintf(out, "%d %s\n", done/unit, what)
		}
	}
}

// Step adds one to the count.
func (p Progress) Step() { p(1) }

// Write implements io.Writer by counting the bytes.
func (p Progress) Write(b []byte) (int, error) {
	p(len(b))
	return len(b), nil
}
