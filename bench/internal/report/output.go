package report

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"klatch/internal/loadgen"
)

// Output configures [Run].
type Output struct {
	Version string // of klatch, for the web page
	Format  string // text, csv or json
	Page    string // path of the web page to write, if any
	Earlier string // path of an earlier run's JSON, if any
}

// AddFlags adds --report and --compare to a flag.FlagSet or pflag.FlagSet.
func (o *Output) AddFlags(flags interface {
	StringVar(p *string, name, value, usage string)
}) {
	flags.StringVar(&o.Page, "report", "", "also write a report with charts to this HTML `file`")
	flags.StringVar(&o.Earlier, "compare", "", "compare with an earlier run, given as a `file` written by -o json")
}

// Result is the raw data of a benchmark.
type Result interface{ Report() *Report }

// Run calls measure and writes the report to w, even if measure fails with a partial result. It checks its files first,
// so that a typo does not waste a long run. failed is [Report.Failed].
func Run[R Result](o Output, w io.Writer, measure func() (R, error)) (failed bool, err error) {
	var earlier R
	if err := o.prepare(&earlier); err != nil {
		return true, err
	}
	result, err := measure()
	data, encodeErr := json.Marshal(result)
	if errors.Is(err, loadgen.ErrOptions) || encodeErr != nil {
		return true, errors.Join(err, encodeErr)
	}
	r := result.Report()
	r.Failed = r.Failed || err != nil
	if o.Earlier != "" {
		r.compare(earlier.Report())
		r.Text = ""
	}
	if o.Page != "" {
		err = errors.Join(err, r.writePage(o, data))
	}
	var out bytes.Buffer
	switch {
	case o.Format == "json":
		fmt.Fprintf(&out, "%s\n", data)
	case o.Format == "csv":
		_ = csv.NewWriter(&out).WriteAll(r.Tables[0].lines(func(cell any) string { return fmt.Sprint(cell) }))
	case r.Text != "":
		out.WriteString(r.Text)
	default:
		r.writeText(&out)
	}
	_, writeErr := out.WriteTo(w)
	return r.Failed, errors.Join(err, writeErr)
}

// prepare validates o and decodes the earlier run.
func (o Output) prepare(earlier any) error {
	if o.Format != "text" && o.Format != "csv" && o.Format != "json" {
		return loadgen.Invalid("-o %q: use text, csv or json", o.Format)
	}
	if o.Earlier != "" {
		data, err := os.ReadFile(o.Earlier)
		if err == nil {
			err = json.Unmarshal(data, earlier)
		}
		if err != nil {
			return loadgen.Invalid("--compare %s: %w", o.Earlier, err)
		}
	}
	if o.Page != "" {
		page, err := os.OpenFile(o.Page, os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return loadgen.Invalid("--report: %w", err)
		}
		return page.Close()
	}
	return nil
}

func (r *Report) writeText(out *bytes.Buffer) {
	fmt.Fprintln(out, r.Summary)
	for _, t := range r.Tables {
		fmt.Fprintf(out, "\n%s\n", t.Title)
		aligned := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
		for _, line := range t.lines(text) {
			fmt.Fprintln(aligned, strings.Join(line, "\t")+"\t")
		}
		_ = aligned.Flush() // writing to a buffer cannot fail
	}
	fmt.Fprintln(out, "\n"+strings.Join(r.Notes, "\n"))
}

// lines returns the header and the formatted rows.
func (t *Table) lines(format func(any) string) [][]string {
	lines := [][]string{t.Columns}
	for _, row := range t.Rows {
		var line []string
		for _, cell := range row {
			line = append(line, format(cell))
		}
		lines = append(lines, line)
	}
	return lines
}
