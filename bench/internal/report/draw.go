package report

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"
)

// Charts are drawn here instead of by a library, because their colors must follow the reader's light or dark theme, and
// latencies need a logarithmic axis. Dimensions are in SVG units.
const (
	width, height            = 640.0, 300.0
	left, right, top, bottom = 60.0, 20.0, 12.0, 36.0

	maxPoints = 12 // longer lines have no markers
	maxLabels = 8
	colors    = 8 // classes c0 to c7 in page.html
)

// drawing has the shapes of a line chart, for page.html.
type drawing struct {
	Width, Height, Right        float64
	Lines, Points, Grid, Labels []shape
}

type shape struct {
	X, Y  float64
	Text  string // for a line, its SVG path
	Class string
}

// Max returns the highest value, which determines the scale of a bar chart. The browser lays out the bars.
func (c *Chart) Max() float64 {
	_, hi := c.limits()
	return hi
}

// Draw lays out a line chart.
func (c *Chart) Draw() drawing {
	d := drawing{Width: width, Height: height, Right: width - right}
	ticks, y := axis(c.limits())
	for _, v := range ticks {
		d.Grid = append(d.Grid, shape{X: left, Y: y(v), Text: tickLabel(v)})
	}
	n := len(c.Labels)
	x := func(i int) float64 { return left + (float64(i)+0.5)*(width-left-right)/float64(n) }
	for i := 0; i < n; i += (n + maxLabels - 1) / maxLabels {
		d.Labels = append(d.Labels, shape{X: x(i), Y: height - 12, Text: c.Labels[i]})
	}
	for _, s := range c.Series {
		path, command := "", "M"
		for i, label := range c.Labels {
			v := s.At(label)
			if math.IsNaN(v) {
				command = "M"
				continue
			}
			path += fmt.Sprintf("%s%.1f %.1f", command, x(i), y(v))
			command = "L"
			if n <= maxPoints {
				d.Points = append(d.Points, shape{x(i), y(v), s.Name + ", " + label + ": " + text(v), s.Class})
			}
		}
		d.Lines = append(d.Lines, shape{Text: path, Class: s.Class})
	}
	return d
}

// limits returns the lowest positive value and the highest value.
func (c *Chart) limits() (lo, hi float64) {
	lo = math.Inf(1)
	for _, s := range c.Series {
		for _, label := range c.Labels {
			if v := s.At(label); v > 0 {
				lo = min(lo, v)
				hi = max(hi, v)
			}
		}
	}
	if hi == 0 {
		return 1, 1
	}
	return lo, hi
}

// axis returns the ticks of the y axis and its scale, which is logarithmic if hi is more than 20 times lo.
func axis(lo, hi float64) (ticks []float64, y func(float64) float64) {
	place := func(fraction float64) float64 { return height - bottom - fraction*(height-top-bottom) }
	if hi <= 20*lo {
		step := math.Pow(10, math.Floor(math.Log10(hi)))
		for _, factor := range []float64{0.2, 0.5, 1, 2} {
			if hi/(step*factor) <= 6 {
				step *= factor
				break
			}
		}
		steps := math.Ceil(hi/step - 1e-9)
		for i := 0.0; i <= steps; i++ {
			ticks = append(ticks, i*step)
		}
		return ticks, func(v float64) float64 { return place(v / steps / step) }
	}
	from, to := math.Floor(math.Log10(lo)), math.Ceil(math.Log10(hi))
	for power := from; power <= to; power++ {
		ticks = append(ticks, math.Pow(10, power))
	}
	return ticks, func(v float64) float64 { return place(max(math.Log10(v)-from, 0) / (to - from)) }
}

func tickLabel(v float64) string {
	if v >= 1e4 {
		scaled, prefix := humanize.ComputeSI(v)
		return fmt.Sprintf("%.4g%s", scaled, prefix)
	}
	return fmt.Sprintf("%.4g", v)
}
