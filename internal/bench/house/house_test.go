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
	"sync"
	"testing"
	"time"

	"klatch/internal/bench/report"
	"klatch/internal/testkit"
)

// TestMain runs the tests, or a server for them.
func TestMain(m *testing.M) {
	if len(os.Args) > 4 && os.Args[3] == "server" {
		fmt.Fprintln(os.Stderr, Serve(os.Args[4:]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// measureShort measures four combinations.
func measureShort(t *testing.T, crash bool) Result {
	t.Helper()
	result, err := Run(t.Context(), Options{
		Clients: []int{1, 3}, Replies: []int{512}, Pauses: []time.Duration{0, 5 * time.Millisecond}, Calls: 150, PausedCalls: 30, Crash: crash,
		Progress: func(what string) { t.Log(what) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Cells) != 4 {
		t.Fatalf("%d combinations", len(result.Cells))
	}
	for _, c := range result.Cells {
		calls := 150
		if c.Pause > 0 {
			calls = 30
		}
		if c.Client.Count != 2*calls*c.Clients || c.Negative != 0 || len(c.Slowest) != 2 {
			t.Errorf("%s: %d requests, %d negative, %d taken apart", c, c.Client.Count, c.Negative, len(c.Slowest))
		}
		if sum := c.Server.Mean + c.Middleware.Mean; math.Abs(sum-c.Client.Mean) > 1e-6 || c.Store > c.Server.Mean {
			t.Errorf("%s: client %f, server %f, middleware %f, store %f", c, c.Client.Mean, c.Server.Mean, c.Middleware.Mean, c.Store)
		}
	}
	return result
}

func TestThePartsOfARequestAddUp(t *testing.T) {
	testkit.Integration(t)
	result := measureShort(t, false)
	for _, c := range result.Cells {
		if c.Failed != 0 {
			t.Errorf("%s: %d failed", c, c.Failed)
		}
	}
	var text bytes.Buffer
	page := filepath.Join(t.TempDir(), "house.html")
	failed, err := report.Run(report.Output{Form: "text", Page: page}, &text, func() (Result, error) { return result, nil })
	if failed || err != nil {
		t.Error(failed, err)
	}
	if !strings.Contains(text.String(), "The two slowest requests") {
		t.Error(text.String())
	}
}

func TestClientsGoOnWhenAServerIsKilled(t *testing.T) {
	testkit.Integration(t)
	result := measureShort(t, true)
	for _, c := range result.Cells {
		if c.ChipsOff != 0 {
			t.Errorf("%s: %d chips are off", c, c.ChipsOff)
		}
		if c.Repeated == 0 || c.Longest <= 0 {
			t.Errorf("%s: %d requests were repeated, the longest after %f ms", c, c.Repeated, c.Longest)
		}
	}
}

func TestSpansThatOverlapCountOnce(t *testing.T) {
	others := join([]span{{90, 95}, {10, 30}, {0, 12}, {20, 25}, {28, 40}, {100, 200}, {1, 3}})
	if got := (span{5, 100}).covered(others); got != 40 {
		t.Error(got)
	}
}

func TestTheCauseOfASlowRequest(t *testing.T) {
	r := request{seen: span{1000, 2000}, probe: probe{In: 50_400, Out: 50_600}, server: 1} // 400 µs each way
	for _, c := range []struct {
		cause string
		held  held
	}{
		{unknown, held{}},
		{unknown, held{client: disturbances{scheduling: {{1900, 9000}}}}}, // a tenth of its time
		{"scheduling at the client", held{client: disturbances{scheduling: {{1500, 1900}}, collection: {{1000, 1300}}}}},
		{"garbage collection at the server", held{servers: [2]disturbances{1: {collection: {{50_000, 50_300}}}}}},
		{unknown, held{servers: [2]disturbances{{collection: {{50_000, 50_300}}}}}}, // the other server
	} {
		if got := c.held.cause(&r); got != c.cause {
			t.Errorf("%s, not %s", got, c.cause)
		}
	}
}

func TestGarbageCollectionsAreSeen(t *testing.T) {
	w := &watcher{began: time.Now()}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var watching sync.WaitGroup
	watching.Go(func() { w.watch(ctx) })
	for len(w.collections.all()) == 0 && ctx.Err() == nil {
		runtime.GC()
	}
	if ctx.Err() != nil {
		t.Error("none")
	}
	cancel()
	watching.Wait()
}
