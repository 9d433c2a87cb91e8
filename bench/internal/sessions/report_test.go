package sessions

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

func TestResultReport(t *testing.T) {
	s := newRun(nil, options{})
	s.record(create, 2*time.Millisecond, nil)
	s.record(refresh, time.Millisecond, nil)
	s.record(refresh, 3*time.Millisecond, nil)
	s.record(update, time.Millisecond, loadgen.Errorf("STALE", "n2 returned version 1 to a request with version 2"))
	got := s.result(2*time.Second, false).Report()
	if !got.Failed || got.Summary != "2 operations per second over 2.0 s, with 1 errors." ||
		len(got.Tables[0].Rows) != 2 {
		t.Errorf("unexpected result %+v", got)
	}
	want := `ERRORS: 1
STALE: 1
  for example UPDATE STALE: n2 returned version 1 to a request with version 2
CREATE count: 1 mean: 2.000 dev: 0.000 p50: 2.000 p99: 2.000 max: 2.000
REFRESH count: 2 mean: 2.000 dev: 1.414 p50: 1.000 p99: 3.000 max: 3.000
2 operations per second, including failed ones, over 2.0 s (times in ms)
`
	if got.Text != want {
		t.Errorf("got\n%s\nwant\n%s", got.Text, want)
	}
	notes := strings.Join(got.Notes, "\n")
	if !strings.Contains(notes, "STALE: 1") || !strings.Contains(notes, "n2 returned version 1") {
		t.Errorf("notes lack the error and its sample:\n%s", notes)
	}
}

func TestResultLimitsErrorSamples(t *testing.T) {
	s := newRun(nil, options{})
	for range 1000 {
		s.record(update, time.Millisecond, loadgen.Errorf("STATUS 500", "again"))
	}
	got := s.result(time.Second, false)
	if got.Errors != 1000 || got.Kinds["STATUS 500"] != 1000 || len(got.Samples) != loadgen.MaxSamples ||
		len(got.Operations) != 0 {
		t.Errorf("unexpected result %+v", got)
	}
}

func TestResultEmptyIsValidJSON(t *testing.T) {
	var text strings.Builder
	err := json.NewEncoder(&text).Encode(newRun(nil, options{}).result(0, true))
	if err != nil || !strings.Contains(text.String(), `"interrupted":true`) {
		t.Errorf("got %s, %v, want JSON for an interrupted run", text.String(), err)
	}
}
