package console

import (
	"fmt"
	"html/template"
	"math"
	"strings"
	"time"

	"klatch/internal/admin"
	"klatch/internal/telemetry/vitals"
)

// line is a chart series with one value per interval, oldest first. NaN marks a gap.
type line []float64

// chart is a small time-series chart and its current value.
type chart struct {
	Title  string
	Unit   string
	Now    string // latest value
	Also   string // latest p99, if Now is a median
	Values line   // primary series
	Top    string // maximum of the y-axis

	top    float64
	others []line // secondary series
}

// SVG draws the chart from the value at index first on.
func (c chart) SVG(first int) template.HTML {
	lines := []line{c.Values[first:]}
	for _, l := range c.others {
		lines = append(lines, l[first:])
	}
	return draw(c.top, lines...)
}

// Chart size in SVG user units. The browser scales it to fit.
const chartWidth, chartHeight = 300.0, 64.0

// newest returns the last value that is not a gap.
func (l line) newest() float64 {
	for i := len(l) - 1; i >= max(0, len(l)-3); i-- {
		if !math.IsNaN(l[i]) {
			return l[i]
		}
	}
	return math.NaN()
}

// draw renders lines as SVG on a shared y-axis from 0 to top. The first line is the primary series.
func draw(top float64, lines ...line) template.HTML {
	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg class="chart" viewBox="0 0 %g %g" preserveAspectRatio="none" aria-hidden="true">`,
		chartWidth, chartHeight)
	for i, l := range lines {
		// A value is drawn at the middle of its interval, and a segment extends to the outer edges of its intervals.
		x := func(index float64) float64 { return index * chartWidth / float64(len(l)) }
		point := func(index, value float64) string {
			return fmt.Sprintf("%.4g,%.4g", x(index), chartHeight-1-(chartHeight-3)*min(value/top, 1))
		}
		for begin := 0; begin < len(l); {
			end := begin // of the segment without gaps
			var points []string
			for ; end < len(l) && !math.IsNaN(l[end]); end++ {
				points = append(points, point(float64(end)+0.5, l[end]))
			}
			if end == begin {
				begin++
				continue
			}
			left, right := float64(begin), float64(end)
			path := point(left, l[begin]) + " " + strings.Join(points, " ") + " " + point(right, l[end-1])
			if i == 0 {
				fmt.Fprintf(&svg, `<path class="area" d="M%.4g,%g L %s L%.4g,%g Z"/><polyline points="%s"/>`,
					x(left), chartHeight, path, x(right), chartHeight, path)
			} else {
				fmt.Fprintf(&svg, `<polyline class="also" points="%s"/>`, path)
			}
			begin = end + 1
		}
	}
	svg.WriteString(`</svg>`)
	return template.HTML(svg.String()) // safe: only numbers are interpolated
}

// ceiling returns a round upper bound for least and all values in l.
func ceiling(least float64, l line) float64 {
	most := least
	for _, value := range l {
		if value > most { // false for gaps
			most = value
		}
	}
	size := math.Pow(10, math.Floor(math.Log10(most)))
	for _, round := range []float64{1, 2, 5, 10} {
		if most <= round*size {
			return round * size
		}
	}
	return most
}

// total is the sum of all nodes' samples for one interval.
type total struct {
	nodes               int     // number of nodes with a sample; 0 is a gap
	rate, errors, cores float64 // per second
	requests, store     vitals.Times
	reads, hits         uint64
	memory              float64 // in MiB
	sessions            *int
}

// reportDelay is the time allowed after an interval ends for all nodes to report it.
const reportDelay = 2 * time.Second

// totals sums the nodes' samples into one total per interval, oldest first.
func totals(nodes []admin.Node, now time.Time) []total {
	newest := vitals.Number(now.Add(-reportDelay))
	all := make([]total, vitals.Kept)
	for i := range all {
		all[i].requests, all[i].store = vitals.Times{}, vitals.Times{}
	}
	for _, n := range nodes {
		for _, s := range n.Samples {
			if i := vitals.Kept - 1 - int(newest-s.Number); i >= 0 && i < vitals.Kept {
				all[i].add(s)
			}
		}
	}
	return all
}

func (t *total) add(s vitals.Sample) {
	t.nodes++
	t.rate += float64(s.Requests.Count()) / vitals.Interval.Seconds()
	t.errors += float64(s.Errors) / vitals.Interval.Seconds()
	t.cores += s.CPU.Seconds() / vitals.Interval.Seconds()
	t.requests.Add(s.Requests)
	t.store.Add(s.Store)
	t.reads += s.Reads
	t.hits += s.Hits
	t.memory += float64(s.Memory) / (1 << 20)
	if s.Sessions != nil { // a single node reports the cluster-wide count
		t.sessions = s.Sessions
	}
}

// curve maps totals to a line. value is not called for gaps.
func curve(totals []total, value func(total) float64) line {
	l := make(line, len(totals))
	for i, t := range totals {
		l[i] = math.NaN()
		if t.nodes > 0 {
			l[i] = value(t)
		}
	}
	return l
}
