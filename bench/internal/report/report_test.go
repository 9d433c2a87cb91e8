package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/loadgen"
)

// caches is the result of a benchmark of two caches.
type caches struct {
	Rates  map[string]float64 `json:"rates"`
	Errors int                `json:"errors"`
}

func (c caches) Report() *Report {
	r := &Report{Title: "Caches", Summary: "klatch is <fast>.", Failed: c.Errors > 0}
	r.Notef("Higher is better.")
	t := r.Table("Speed", 1, "requests/s")
	for _, name := range []string{"klatch", "nginx"} {
		t.Add("cache", name, "requests/s", c.Rates[name], "errors", c.Errors)
		r.Bars("Requests per second").Set(name, "steady", c.Rates[name])
	}
	r.Lines("Times, ms").Percentiles("klatch", loadgen.Times{Count: 9, P50: 1, P90: 2, P99: 3, P999: 50, Max: 400})
	return r
}

func measured(klatch float64) func() (caches, error) {
	return func() (caches, error) {
		return caches{Rates: map[string]float64{"klatch": klatch, "nginx": 300}}, nil
	}
}

func TestRunText(t *testing.T) {
	var out bytes.Buffer
	failed, err := Run(Output{Format: "text"}, &out, measured(12.345))
	if failed || err != nil {
		t.Fatalf("report.Run() = %t, %v, want false, nil", failed, err)
	}
	want := `klatch is <fast>.

Speed
   cache  requests/s  errors
  klatch        12.3       0
   nginx         300       0

Higher is better.
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestRunCSVIsNotRounded(t *testing.T) {
	var out bytes.Buffer
	const want = "cache,requests/s,errors\nklatch,12.345,0\nnginx,300,0\n"
	if _, err := Run(Output{Format: "csv"}, &out, measured(12.345)); err != nil || out.String() != want {
		t.Errorf("Run() = %v with output %q, want %q", err, out.String(), want)
	}
}

func TestRunComparesWithEarlierRun(t *testing.T) {
	dir := t.TempDir()
	earlier, page := filepath.Join(dir, "old.json"), filepath.Join(dir, "new.html")
	var old, text bytes.Buffer
	if _, err := Run(Output{Format: "json"}, &old, measured(100)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(earlier, old.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Run(Output{Format: "text", Earlier: earlier, Page: page}, &text, measured(150)); err != nil {
		t.Fatal(err)
	}
	if line := "klatch                  100  150   1.50\n"; !strings.Contains(text.String(), line) {
		t.Errorf("output lacks %q:\n%s", line, text.String())
	}
	html, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{
		"klatch is &lt;fast&gt;.", "klatch, earlier 100", "klatch 150", "<td>1.50</td>",
		"data:application/json;base64,", "M116.0",
	} {
		if !strings.Contains(string(html), part) {
			t.Errorf("the page has no %q", part)
		}
	}
	if strings.Contains(string(html), "ZgotmplZ") || strings.Contains(string(html), "<script") {
		t.Error("the page has a script, or a value that the template refuses")
	}
}

func TestRunValidatesBeforeMeasuring(t *testing.T) {
	broken := filepath.Join(t.TempDir(), "broken.json")
	if err := os.WriteFile(broken, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, o := range []Output{
		{Format: "xml"}, {Format: "text", Earlier: "/none.json"}, {Format: "text", Earlier: broken},
		{Format: "text", Page: "/none/page.html"},
	} {
		_, err := Run(o, &bytes.Buffer{}, func() (caches, error) { t.Error("measured"); return caches{}, nil })
		if !errors.Is(err, loadgen.ErrOptions) {
			t.Errorf("Run(%+v) = %v, want ErrOptions", o, err)
		}
	}
}

func TestRunPrintsPartialResult(t *testing.T) {
	var out bytes.Buffer
	broken := errors.New("the disk is full")
	_, err := Run(Output{Format: "json"}, &out, func() (caches, error) { return caches{Errors: 1}, broken })
	if !errors.Is(err, broken) || !json.Valid(out.Bytes()) {
		t.Errorf("Run() = %v with output %s, want the error and valid JSON", err, out.String())
	}
}

// With --crash, klatch bench house has more columns than the calm run that it is compared with.
func TestCompareMatchesColumnsByName(t *testing.T) {
	var earlier, now Report
	earlier.Table("Times", 1, "ms").Add("clients", 1, "ms", 2.0, "max", 100.0)
	now.Table("Times", 1, "ms").Add("clients", 1, "failed", 7, "ms", 3.0, "max", 100.0)
	now.compare(&earlier)
	if got, want := now.Tables[1].Rows[0], []any{1, 2.0, 3.0, 1.5}; !slices.Equal(got, want) {
		t.Errorf("compared row = %v, want %v", got, want)
	}
}

func TestAxisTicks(t *testing.T) {
	for _, c := range []struct {
		least, most float64
		last        float64
		lines       int
	}{{90, 100, 100, 6}, {1, 7, 8, 5}, {0.5, 3000, 10_000, 6}, {1, 1, 1, 6}} {
		grid, y := axis(c.least, c.most)
		if len(grid) != c.lines || math.Abs(grid[len(grid)-1]/c.last-1) > 1e-9 || math.Abs(y(c.last)-top) > 1e-9 {
			t.Errorf("axis(%v, %v) = %v with the last tick at %v, want %d ticks up to %v",
				c.least, c.most, grid, y(c.last), c.lines, c.last)
		}
	}
}
