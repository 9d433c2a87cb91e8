package house

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
	"klatch/internal/testkit"
)

// TestMain runs the tests, or a server for them.
func TestMain(m *testing.M) {
	if len(os.Args) > 4 && os.Args[3] == "server" {
		fmt.Fprintln(os.Stderr, Serve(os.Args[4], os.Args[5], os.Args[6], os.Args[7]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// measureShort measures four combinations.
func measureShort(t *testing.T, crash bool) Result {
	t.Helper()
	o := Options{
		Clients: []int{1, 3}, Replies: []int{512}, Pauses: []int{5}, Calls: 150, PausedCalls: 30, Crash: crash,
	}
	result, err := loadgen.Run(t.Context(), t.Logf, o.Measure)
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Cells) != 4 {
		t.Fatalf("got %d combinations, want 4", len(result.Cells))
	}
	for _, c := range result.Cells {
		calls := 150
		if c.Pause > 0 {
			calls = 30
		}
		if c.Client.Count != 2*calls*c.Clients || c.Negative != 0 || len(c.Slowest) != 2 {
			t.Errorf("%s: got %d requests, %d negative, %d slowest; want %d, 0, 2",
				c, c.Client.Count, c.Negative, len(c.Slowest), 2*calls*c.Clients)
		}
		if sum := c.Server.Mean + c.Middleware.Mean; math.Abs(sum-c.Client.Mean) > 1e-6 || c.Store > c.Server.Mean {
			t.Errorf("%s: client %f, server %f, middleware %f, store %f: the parts do not add up",
				c, c.Client.Mean, c.Server.Mean, c.Middleware.Mean, c.Store)
		}
	}
	return result
}

func TestRunLatencyPartsAddUp(t *testing.T) {
	testkit.Integration(t)
	result := measureShort(t, false)
	for _, c := range result.Cells {
		if c.Failed != 0 {
			t.Errorf("%s: %d attempts failed, want 0", c, c.Failed)
		}
	}
	var text bytes.Buffer
	page := filepath.Join(t.TempDir(), "house.html")
	output := report.Output{Format: "text", Page: page}
	failed, err := report.Run(output, &text, func() (Result, error) { return result, nil })
	if failed || err != nil {
		t.Errorf("report.Run() = %t, %v, want false, nil", failed, err)
	}
	if !strings.Contains(text.String(), "The two slowest requests") {
		t.Errorf("report lacks the slowest requests:\n%s", text.String())
	}
}

func TestRunFailsOverAfterCrash(t *testing.T) {
	testkit.Integration(t)
	result := measureShort(t, true)
	for _, c := range result.Cells {
		if c.ChipsOff != 0 {
			t.Errorf("%s: %d chips are off, want 0", c, c.ChipsOff)
		}
		if c.Repeated == 0 || c.Longest <= 0 {
			t.Errorf("%s: %d requests were retried, the slowest in %f ms, want some", c, c.Repeated, c.Longest)
		}
	}
}

func TestStallsCause(t *testing.T) {
	r := request{atClient: loadgen.Span{From: 1000, To: 2000}}
	r.AtServer, r.server = loadgen.Span{From: 50_400, To: 50_600}, 1 // 400 µs each way
	span := func(from, to int64) []loadgen.Span { return []loadgen.Span{{From: from, To: to}} }
	gc := stalls{causeGC: span(50_000, 50_300)}
	for _, c := range []struct {
		cause  string
		stalls allStalls
	}{
		{causeUnknown, allStalls{}},
		{causeUnknown, allStalls{client: stalls{causeScheduling: span(1900, 9000)}}}, // a tenth of its time
		{
			"scheduling at the client",
			allStalls{client: stalls{causeScheduling: span(1500, 1900), causeGC: span(1000, 1300)}},
		},
		{"garbage collection at the server", allStalls{servers: [2]stalls{1: gc}}},
		{causeUnknown, allStalls{servers: [2]stalls{0: gc}}}, // the other server
	} {
		if got := c.stalls.cause(&r); got != c.cause {
			t.Errorf("cause with stalls %v = %q, want %q", c.stalls, got, c.cause)
		}
	}
}

func TestMonitorDetectsGC(t *testing.T) {
	m := &monitor{start: time.Now()}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m.workload().While(ctx, func() {
		for m.gc.since(0) == nil && ctx.Err() == nil {
			runtime.GC()
		}
	})
	if err := ctx.Err(); err != nil {
		t.Errorf("no garbage collection detected: %v", err)
	}
}
