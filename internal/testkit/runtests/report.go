package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// event is one line of "go test -json"; see "go doc test2json".
type event struct{ Action, Package, Test, Output string }

// report prints what "go test" without -v would, and counts the results.
type report struct {
	out     io.Writer
	pending map[string][]event // by package: output that is printed unless its test passes or is skipped
	passed  int
	failed  []string
	skipped map[string]int // number of tests by reason
	gaps    []string       // what else was not tested
}

func newReport(out io.Writer) *report {
	return &report{out: out, pending: map[string][]event{}, skipped: map[string]int{}}
}

// read consumes the output of "go test -json".
func (r *report) read(events io.Reader) error {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			r.add(e)
		} else {
			fmt.Fprintf(r.out, "%s", line)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (r *report) add(e event) {
	switch {
	case e.Action == "build-output":
		fmt.Fprint(r.out, e.Output)
	case e.Action == "output":
		if !strings.HasPrefix(e.Output, "=== ") && e.Output != "PASS\n" {
			r.pending[e.Package] = append(r.pending[e.Package], e)
		}
	case e.Test == "" && (e.Action == "pass" || e.Action == "fail"):
		// What is left is the package's result, and the output of tests that failed, crashed or timed out.
		for _, output := range r.pending[e.Package] {
			fmt.Fprint(r.out, output.Output)
		}
		delete(r.pending, e.Package)
		prefix := e.Package + " "
		hasFailedTest := slices.ContainsFunc(r.failed, func(name string) bool {
			return strings.HasPrefix(name, prefix)
		})
		if e.Action == "fail" && !hasFailedTest {
			r.failed = append(r.failed, e.Package)
		}
	case e.Test == "": // a package starts, or has no tests
	case e.Action == "pass":
		r.take(e)
		r.passed++
	case e.Action == "skip":
		r.skipped[skipReason(e, r.take(e))]++
	case e.Action == "fail":
		r.failed = append(r.failed, e.Package+" "+e.Test)
	}
}

// take removes the output of a finished test from the pending output, and returns it.
func (r *report) take(result event) (lines []string) {
	r.pending[result.Package] = slices.DeleteFunc(r.pending[result.Package], func(e event) bool {
		if e.Test == result.Test {
			lines = append(lines, e.Output)
		}
		return e.Test == result.Test
	})
	return lines
}

var logLine = regexp.MustCompile(`^\s*\S+\.go:\d+: (?:NOT TESTED: )?(\S.*)`)

// skipReason returns the last message that a skipped test logged.
func skipReason(result event, output []string) string {
	for _, line := range slices.Backward(output) {
		if match := logLine.FindStringSubmatch(line); match != nil {
			return match[1]
		}
	}
	return result.Package + " " + result.Test + " gives no reason"
}

// summarize prints what was not tested, what failed, and the totals.
func (r *report) summarize(elapsed time.Duration) {
	gaps, skipped := r.gaps, 0
	for _, reason := range slices.Sorted(maps.Keys(r.skipped)) {
		gaps = append(gaps, fmt.Sprintf("%s (%d skipped)", reason, r.skipped[reason]))
		skipped += r.skipped[reason]
	}
	fmt.Fprintf(r.out, "\nFinished in %v.\n", elapsed.Round(time.Second))
	for _, gap := range gaps {
		fmt.Fprintln(r.out, "NOT TESTED:", gap)
	}
	for _, name := range r.failed {
		fmt.Fprintln(r.out, "FAILED:", name)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failed), skipped)
}
