package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"klatch/internal/loadgen"
)

// Chart is a line or bar chart. The web page also shows its values as a table.
type Chart struct {
	Title  string // includes the unit
	Bars   bool
	Detail bool // place the chart below the tables
	Labels []string
	Series []Series

	timelines []timeline
	step      float64 // the longest step of the timelines
}

// Series is one line, or the bars of one color.
type Series struct {
	Name   string
	Class  string             // CSS classes
	values map[string]float64 // by label
}

// At returns the value at a label, or NaN if there is none.
func (s Series) At(label string) float64 {
	if v, ok := s.values[label]; ok {
		return v
	}
	return math.NaN()
}

// Lines returns the line chart with the given title, adding it on first use.
func (r *Report) Lines(title string) *Chart {
	for _, c := range r.Charts {
		if c.Title == title {
			return c
		}
	}
	c := &Chart{Title: title}
	r.Charts = append(r.Charts, c)
	return c
}

// Bars is like Lines for a bar chart.
func (r *Report) Bars(title string) *Chart {
	c := r.Lines(title)
	c.Bars = true
	return c
}

func (c *Chart) index(series string) int {
	return slices.IndexFunc(c.Series, func(s Series) bool { return s.Name == series })
}

// Set sets a value, adding the series and the label on first use. NaN leaves a gap.
func (c *Chart) Set(series, label string, value float64) *Chart {
	if !slices.Contains(c.Labels, label) {
		c.Labels = append(c.Labels, label)
	}
	i := c.index(series)
	if i < 0 {
		i = len(c.Series)
		c.Series = append(c.Series, Series{series, fmt.Sprint("c", i%colors), map[string]float64{}})
	}
	c.Series[i].values[label] = value
	return c
}

// Percentiles adds a series with the latencies from the median to the maximum.
func (c *Chart) Percentiles(name string, t loadgen.Times) {
	if t.Count > 0 {
		c.Set(name, "p50", t.P50).Set(name, "p90", t.P90).Set(name, "p99", t.P99).
			Set(name, "p99.9", t.P999).Set(name, "max", t.Max)
	}
}

type timeline struct {
	name string
	*loadgen.Timeline
}

// Timeline adds a series with the 99th percentile over time, and one with the median unless the chart has more than
// two timelines.
func (c *Chart) Timeline(name string, t loadgen.Times) *Chart {
	if t.OverTime == nil || t.Count == 0 {
		return c
	}
	c.timelines = append(c.timelines, timeline{name, t.OverTime})
	// Resample all timelines at the longest step.
	c.Labels, c.Series = nil, nil
	c.step = max(c.step, t.OverTime.Step)
	for _, line := range c.timelines {
		add := func(suffix string, values []float64) {
			for i := 0; i < len(values); i += int(math.Round(c.step / line.Step)) {
				c.Set(line.name+suffix, fmt.Sprintf("%.4g s", float64(i)*line.Step), cmp.Or(values[i], math.NaN()))
			}
		}
		add(", p99", line.P99)
		if len(c.timelines) <= 2 {
			add(", p50", line.P50)
		}
	}
	return c
}
