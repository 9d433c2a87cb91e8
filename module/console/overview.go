package console

import (
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/node/timeline"
	"klatch/internal/telemetry/vitals"
)

// latestEvents is how many events the timeline shows before it is expanded.
const latestEvents = 5

// folded is a list whose end is hidden until the visitor expands it.
type folded[T any] struct{ Shown, Hidden []T }

func fold[T any](items []T, shown int) folded[T] {
	shown = min(shown, len(items))
	return folded[T]{items[:shown], items[shown:]}
}

type overview struct {
	admin.Overview
	Timeline folded[timeline.Event] // newest first
	Picture  picture
	Charts   []chart

	First int           // index of the first value that is drawn, so that a short history fills the width
	Shown time.Duration // from there to the present
}

func showOverview(r page.Request) (any, error) {
	o := newOverview(r.Admin.Nodes(r.Context()), time.Now())
	events := r.Admin.Timeline.Events()
	slices.Reverse(events)
	o.Timeline = fold(events, latestEvents)
	return o, nil
}

func newOverview(nodes []admin.Node, now time.Time) overview {
	all := totals(nodes, now)
	o := overview{Overview: admin.Summarize(nodes), Charts: charts(all)}
	o.Picture = newPicture(nodes, o.Problems, now)
	o.First = max(slices.IndexFunc(all, func(t total) bool { return t.nodes > 0 }), 0)
	o.Shown = time.Duration(len(all)-o.First) * vitals.Interval
	return o
}

// charts returns the cluster-wide charts.
func charts(all []total) []chart {
	hits := curve(all, func(t total) float64 {
		if t.reads == 0 {
			return math.NaN()
		}
		return 100 * float64(t.hits) / float64(t.reads)
	})
	counted := math.NaN() // holds until the next count, also while another node takes over the counting
	sessions := curve(all, func(t total) float64 {
		if t.sessions != nil {
			counted = float64(*t.sessions)
		}
		return counted
	})
	return []chart{
		one("Requests", "per second", 10, curve(all, func(t total) float64 { return t.rate }), amount),
		one("Errors", "per second", 1, curve(all, func(t total) float64 { return t.errors }), amount),
		times("Latency", "of requests", all, func(t total) vitals.Times { return t.requests }),
		one("Hit rate", "read from memory", 100, hits, percent),
		one("Sessions", "stored", 10, sessions, amount),
		times("Store", "latency", all, func(t total) vitals.Times { return t.store }),
		one("CPU", "of one core", 10, curve(all, func(t total) float64 { return 100 * t.cores }), percent),
		one("Memory", "of all nodes", 1, curve(all, func(t total) float64 { return t.memory }), mebibytes),
	}
}

// one returns a single-series chart whose y-axis extends to at least least.
func one(title, unit string, least float64, l line, format func(float64) string) chart {
	top := ceiling(least, l)
	return chart{Title: title, Unit: unit, Now: format(l.newest()), Values: l, Top: format(top), top: top}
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
		Values: median, Top: seconds(top), top: top, others: []line{slow},
	}
}

func percent(n float64) string {
	if math.IsNaN(n) {
		return "–"
	}
	return amount(n) + " %"
}

func mebibytes(n float64) string {
	if math.IsNaN(n) {
		return "–"
	}
	return humanize.IBytes(uint64(n * humanize.MiByte))
}

func seconds(s float64) string {
	if math.IsNaN(s) {
		return "–"
	}
	return duration(time.Duration(s * float64(time.Second)))
}
