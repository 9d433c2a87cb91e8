package console

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/vitals"
)

func TestTopShowsWorstNodesOfLargeCluster(t *testing.T) {
	nodes := make([]node, 50)
	for i := range nodes {
		nodes[i].Member = cluster.Member{Name: fmt.Sprint("klatch-production-frankfurt-", i), Alive: i != 40}
		nodes[i].Report = inspect.Report{Ready: true,
			Samples: []vitals.Sample{{Number: vitals.Number(time.Now()) - 1, Requests: vitals.Times{i: 500_000}}}}
	}
	nodes[30].Problems = []inspect.Problem{{Name: "store-down", Text: strings.Repeat("long advice ", 100)}}
	sent, err := json.Marshal(summarize(nodes))
	if err != nil {
		t.Fatal(err)
	}
	var s Summary
	if err := json.Unmarshal(sent, &s); err != nil {
		t.Fatal(err)
	}

	screen := ""
	for i, l := range s.Top(80, 24) {
		if screen += l.Text + "\n"; i >= 24 || utf8.RuneCountInString(l.Text) > 80 {
			t.Errorf("line %d does not fit: %s", i+1, l.Text)
		}
	}
	for _, want := range []string{"-30  store-down", "-40  failed", "-49  ", "100,000", "·█", "and 47 more"} {
		if !strings.Contains(screen, want) {
			t.Errorf("%q is missing from\n%s", want, screen)
		}
	}
	s.Top(1, 1) // must not panic
}

func TestSparklineShowsGapsAndPeaks(t *testing.T) {
	gap := math.NaN()
	if got := sparkline(line{gap, gap, 0, gap, 7, 0, 3, 3}, 4); got != "·▁█▄" {
		t.Errorf("sparkline = %s, want ·▁█▄", got)
	}
}
