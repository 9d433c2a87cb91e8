// Package report renders benchmark results as text, CSV, JSON or a web page with charts, optionally compared with an
// earlier run.
//
// A benchmark has a result type whose JSON encoding is the raw data, and whose Report method presents it:
//
//	func (result Result) Report() *report.Report {
//		r := &report.Report{Title: "Latency by concurrency", Summary: "…"}
//		times := r.Table("Response times", 1, "mean ms")
//		for _, c := range result.Cells {
//			times.Add("clients", c.Clients, "mean ms", c.Mean)
//			r.Lines("Response times, ms").Percentiles(c.Name, c.Times)
//		}
//		return r
//	}
//
// The command registers its flags with [Output.AddFlags] and runs the benchmark through [Run].
package report

import (
	"fmt"
	"math"
	"slices"

	"klatch/internal/loadgen"
)

// Report presents the results of a benchmark.
type Report struct {
	Title   string
	Summary string   // the outcome, in one sentence
	Failed  bool     // the run had errors or is incomplete; the exit status is then 1
	Tables  []*Table // -o csv prints the first
	Charts  []*Chart // only on the web page
	Notes   []string // what a reader needs to interpret the figures

	// Text, if set, replaces the output of -o text, except with --compare. It is for output that other programs parse.
	Text string
}

// Notef adds a note.
func (r *Report) Notef(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Table has rows of strings, ints and floats.
type Table struct {
	Title   string
	Keys    int // number of leading columns that identify a row
	Columns []string
	Rows    [][]any

	compared []string
}

// Table adds an empty table. --compare shows the compared columns, which must be floats, for both runs.
func (r *Report) Table(title string, keys int, compared ...string) *Table {
	t := &Table{Title: title, Keys: keys, compared: compared}
	r.Tables = append(r.Tables, t)
	return t
}

// Add starts a row. Its arguments alternate between column names and values. All rows must have the same columns.
func (t *Table) Add(pairs ...any) *Table {
	t.Rows = append(t.Rows, nil)
	return t.With(pairs...)
}

// With extends the last row.
func (t *Table) With(pairs ...any) *Table {
	last := len(t.Rows) - 1
	for pair := range slices.Chunk(pairs, 2) {
		if last == 0 {
			t.Columns = append(t.Columns, pair[0].(string))
		}
		t.Rows[last] = append(t.Rows[last], pair[1])
	}
	return t
}

// WithTimes extends the last row by latency statistics.
func (t *Table) WithTimes(s loadgen.Times) *Table {
	return t.With("count", s.Count, "mean ms", s.Mean, "dev ms", s.Dev,
		"p50 ms", s.P50, "p90 ms", s.P90, "p99 ms", s.P99, "p99.9 ms", s.P999, "max ms", s.Max)
}

// text formats a cell. It rounds floats to about three digits, but never their integer part.
func text(cell any) string {
	f, ok := cell.(float64)
	switch size := math.Abs(f); {
	case !ok:
		return fmt.Sprint(cell)
	case math.IsNaN(f):
		return ""
	case f == 0:
		return "0"
	default:
		return fmt.Sprintf("%.*f", int(min(max(2-math.Floor(math.Log10(size)), 0), 3)), f)
	}
}
