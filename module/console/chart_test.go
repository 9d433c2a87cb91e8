package console

import (
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/admin"
	"klatch/internal/telemetry/vitals"
)

func TestChartsFillTheirWidthWithAnyHistory(t *testing.T) {
	now := time.Now()
	for _, length := range []int{1, 2, 12, vitals.Kept} {
		var samples []vitals.Sample
		for age := length - 1; age >= 0; age-- {
			samples = append(samples, vitals.Sample{
				Number:   vitals.Number(now.Add(-reportDelay)) - int64(age),
				Requests: vitals.Times{80: 50}, Store: vitals.Times{70: 5}, Reads: 2, Hits: 1, Sessions: new(7),
				Errors: 10, Memory: 30 << 20,
			})
		}
		nodes := make([]admin.Node, 2)
		for i := range nodes {
			nodes[i].Samples = samples
		}
		o, latest := newOverview(nodes, now), map[string]float64{}
		for _, c := range o.Charts {
			latest[c.Title] = c.Values.newest()
			svg := string(c.SVG(o.First))
			if !strings.Contains(svg, `"M0,64 `) || !strings.Contains(svg, "L300,64 Z") {
				t.Errorf("%s of %d samples does not span the width: %s", c.Title, length, svg)
			}
		}
		want := time.Duration(length) * vitals.Interval
		if o.Shown != want || latest["Errors"] != 4 || latest["Memory"] != 60 {
			t.Errorf("%d samples: got %s and %v, want %s, 4 errors per second and 60 MiB",
				length, o.Shown, latest, want)
		}
	}
}

func TestSessionsChartHasNoGapWhenTheCountingNodeFails(t *testing.T) {
	all := charts([]total{{nodes: 3, sessions: new(30)}, {nodes: 2}, {nodes: 2, sessions: new(31)}})
	got := all[slices.IndexFunc(all, func(c chart) bool { return c.Title == "Sessions" })].Values
	if want := (line{30, 30, 31}); !slices.Equal(got, want) {
		t.Errorf("sessions = %v, want %v", got, want)
	}
}

func TestFiguresOfTheNodesAddUpToTheTotalAtAnyMoment(t *testing.T) {
	start := time.Now()
	for now := start; now.Sub(start) < vitals.Interval; now = now.Add(100 * time.Millisecond) {
		var nodes []admin.Node
		var sum uint64
		for _, age := range []time.Duration{0, reportDelay / 2, reportDelay} { // of the node's report
			var n admin.Node
			for number := vitals.Number(start) - 2; number <= vitals.Number(now.Add(-age)); number++ {
				n.Samples = append(n.Samples, vitals.Sample{Number: number, Memory: uint64(number%100) << 20})
			}
			nodes = append(nodes, n)
			sum += loadOf(n, now).Memory >> 20
		}
		if total := totals(nodes, now)[vitals.Kept-1].memory; float64(sum) != total {
			t.Fatalf("at %s the nodes add up to %d MiB, but the total is %g MiB", now, sum, total)
		}
	}
}
