package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

func sampleResult() Result {
	row := func(route string, mean, median, perSecond float64) Row {
		times := loadgen.Times{Count: 4, Mean: mean, P50: median}
		return Row{Experiment: loadExperiment, Route: route, Size: 10, Times: times, PerSecond: perSecond}
	}
	return Result{Rows: []Row{row(viaOrigin, 10, 8, 2), row(viaSingle, 2, 2, 4), row(viaCluster, 2.5, 2, 4)}}
}

func TestResultRatios(t *testing.T) {
	var got []string
	for _, row := range sampleResult().Report().Tables[1].Rows {
		got = append(got, fmt.Sprintf("%s: %.2f, %.2f", row[2:5]...))
	}
	want := []string{
		"latency, gossiping proxies / single proxy: 1.25, 1.00",
		"throughput, single proxy / origin: 2.00, NaN",
		"throughput, gossiping proxies / origin: 2.00, NaN",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestResultReport(t *testing.T) {
	var out bytes.Buffer
	failed, err := report.Run(report.Output{Format: "text"}, &out, func() (Result, error) {
		return sampleResult(), nil
	})
	if failed || err != nil {
		t.Fatalf("report.Run() = %t, %v, want false, nil", failed, err)
	}
	if !strings.Contains(out.String(), "1.25") || !strings.Contains(out.String(), thesisLoadLatency) {
		t.Errorf("report lacks the ratios:\n%s", out.String())
	}
	if !(Result{}).Report().Failed || !(Result{Rows: []Row{{Errors: 1}}}).Report().Failed {
		t.Error("Failed = false for a report without rows or with errors, want true")
	}
}

func TestRunRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{
		{Rounds: -1, Sequence: 1, Changes: 1, Requests: 1, Concurrency: []int{1}},
		{Rounds: 1, Sequence: 1, Changes: 1, Requests: 1 << 30, Concurrency: []int{1}},
		{Rounds: 1, Sequence: 1, Changes: 1, Requests: 1, Concurrency: []int{0}},
	} {
		if _, err := loadgen.Run(t.Context(), t.Logf, o.Measure); !errors.Is(err, loadgen.ErrOptions) {
			t.Errorf("Run(%+v) = %v, want ErrOptions", o, err)
		}
	}
}
