package console

import (
	"html/template"
	"math"
	"time"

	"klatch/internal/telemetry/vitals"
)

type overview struct {
	Summary
	Picture template.HTML
}

func (r request) overview() (any, error) {
	nodes := r.reports.nodes(r.ctx)
	return overview{summarize(nodes), picture(nodes)}, nil
}

// charts returns the cluster-wide charts.
func charts(all []total) []chart {
	second := vitals.Interval.Seconds()
	requests := curve(all, func(t total) float64 { return float64(t.Requests.Count()) / second })
	hits := curve(all, func(t total) float64 {
		if t.Reads == 0 {
			return math.NaN()
		}
		return 100 * float64(t.Hits) / float64(t.Reads)
	})
	sessions := curve(all, func(t total) float64 {
		if t.Sessions == nil {
			return math.NaN()
		}
		return float64(*t.Sessions)
	})
	cpu := curve(all, func(t total) float64 { return t.CPU.Seconds() / second })
	return []chart{
		one("Requests", "per second", 10, requests, amount),
		times("Latency", "of requests", all, func(t total) vitals.Times { return t.Requests }),
		one("Hit rate", "read from memory", 100, hits, percent),
		one("Sessions", "alive", 10, sessions, amount),
		times("Store", "latency", all, func(t total) vitals.Times { return t.Store }),
		one("CPU", "cores", 1, cpu, amount),
	}
}

// one returns a single-series chart whose y-axis extends to at least least.
func one(title, unit string, least float64, l line, format func(float64) string) chart {
	top := ceiling(least, l)
	return chart{Title: title, Unit: unit, Now: format(l.newest()), Values: l, Top: format(top), SVG: draw(top, l)}
}

// times returns a latency chart that shows the median and p99.
func times(title, unit string, all []total, of func(total) vitals.Times) chart {
	quantile := func(q float64) line {
		return curve(all, func(t total) float64 {
			if len(of(t)) == 0 {
				return math.NaN()
			}
			return of(t).Quantile(q).Seconds()
		})
	}
	median, slow := quantile(0.5), quantile(0.99)
	top := ceiling(0.001, slow)
	return chart{
		Title: title, Unit: unit, Now: seconds(median.newest()), Also: seconds(slow.newest()),
		Values: median, Top: seconds(top), SVG: draw(top, median, slow),
	}
}

func percent(n float64) string {
	if math.IsNaN(n) {
		return "–"
	}
	return amount(math.Round(n)) + " %"
}

func seconds(s float64) string {
	if math.IsNaN(s) {
		return "–"
	}
	return duration(time.Duration(s * float64(time.Second)))
}
