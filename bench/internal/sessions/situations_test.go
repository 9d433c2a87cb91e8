package sessions

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"klatch/bench/internal/report"
)

// fakeClusters runs a fakeApp in place of each cluster, and appends each situation to seen.
func fakeClusters(t *testing.T, seen *[]situation) withCluster {
	return func(_ context.Context, s situation, _ io.Writer, use func(string) error) error {
		*seen = append(*seen, s)
		_, base := startFake(t, nil)
		return use(base)
	}
}

func situationOptions(t *testing.T, args ...string) options {
	t.Helper()
	opts, err := parseOptions(append(strings.Fields("--situations -t 2 -i 1 -ci 3 -ts 0"), args...), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	opts.stderr = io.Discard
	return opts
}

func TestSituationsCoverAllSizes(t *testing.T) {
	for name, c := range map[string]struct {
		args       []string
		situations int
		missing    bool
	}{
		"without Couchbase": {nil, 3, true},
		"with Couchbase":    {[]string{"--couchbase", "couchbase://127.0.0.1/default"}, 5, false},
	} {
		t.Run(name, func(t *testing.T) {
			var started []situation
			fake := fakeClusters(t, &started)
			got, err := measureSituations(t.Context(), situationOptions(t, c.args...), fake)
			if err != nil || got.Report().Failed {
				t.Fatalf("%v: %+v", err, got)
			}
			if len(started) != c.situations || len(got.Runs) != 4*c.situations || (got.Missing != "") != c.missing {
				t.Errorf("%d clusters, %d runs, missing %q", len(started), len(got.Runs), got.Missing)
			}
			for _, run := range got.Runs {
				if run.Operations[create].Count != 2 ||
					run.Operations[refresh].Count+run.Operations[update].Count != 6 {
					t.Errorf("unexpected result %+v", run)
				}
			}
		})
	}
}

func TestSituationsReport(t *testing.T) {
	var started []situation
	got, err := measureSituations(t.Context(), situationOptions(t), fakeClusters(t, &started))
	if err != nil {
		t.Fatal(err)
	}
	var text, object bytes.Buffer
	for form, out := range map[string]io.Writer{"text": &text, "json": &object} {
		_, err := report.Run(report.Output{Format: form}, out, func() (table, error) { return got, nil })
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, part := range []string{
		"memory, one node", "SQLite, sticky", "SQLite, non-sticky", "1x50", "40x200", "errors",
		"Not measured: Couchbase",
	} {
		if !strings.Contains(text.String(), part) {
			t.Errorf("output lacks %q:\n%s", part, text.String())
		}
	}
	var decoded struct {
		Situations []struct {
			Situation         string
			Attributes, Bytes int
			Errors            int
			Operations        map[string]struct{ Count int }
		}
	}
	if err := json.Unmarshal(object.Bytes(), &decoded); err != nil || len(decoded.Situations) != 12 {
		t.Fatalf("%v: %s", err, object.String())
	}
	last := decoded.Situations[11]
	if last.Situation != "SQLite, non-sticky" || last.Attributes != 40 || last.Bytes != 200 ||
		last.Operations["CREATE"].Count != 2 {
		t.Errorf("unexpected result %+v", last)
	}
}

func TestSituationsStopAtStartFailure(t *testing.T) {
	broken := errors.New("port 1 is in use")
	starts := 0
	c := withCluster(func(context.Context, situation, io.Writer, func(string) error) error {
		starts++
		return broken
	})
	got, err := measureSituations(t.Context(), situationOptions(t), c)
	if !errors.Is(err, broken) || !strings.Contains(err.Error(), "memory, one node") || starts != 1 ||
		!got.Report().Failed {
		t.Errorf("%d starts, %v, %+v", starts, err, got)
	}
}

func TestSituationsInterruptedReportPartialResult(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var started []situation
	fake := fakeClusters(t, &started)
	c := withCluster(func(ctx context.Context, s situation, _ io.Writer, use func(string) error) error {
		if len(started) == 1 {
			interrupt()
		}
		return fake(ctx, s, io.Discard, use)
	})
	got, err := measureSituations(ctx, situationOptions(t), c)
	if !errors.Is(err, context.Canceled) || len(started) != 2 || len(got.Runs) != 5 || !got.Report().Failed {
		t.Errorf("%v after %d clusters and %d runs", err, len(started), len(got.Runs))
	}
}
