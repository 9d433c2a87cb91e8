package house

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"klatch/bench/internal/report"
)

// Report implements [report.Result].
func (res Result) Report() *report.Report {
	sum := total(res.Cells)
	r := &report.Report{Title: "Casino on two servers", Summary: res.summary(sum)}
	r.Failed = !res.Complete || sum.Negative > 0 || sum.ChipsOff > 0
	all := r.Table("All combinations", 3, "client ms", "p99 ms", "max ms")
	res.addTrend(r)
	slowest := r.Table("The two slowest requests of each combination", 3)
	for _, c := range res.Cells {
		key := []any{"clients", c.Clients, "reply bytes", c.Reply, "pause ms", c.Pause}
		all.Add(key...).With("requests", c.Client.Count)
		if res.Crash {
			all.With("failed", c.Failed, "retried", c.Repeated, "failover ms", c.Longest, "chip error", c.ChipsOff)
		}
		all.With("client ms", c.Client.Mean, "server ms", c.Server.Mean, "middleware ms", c.Middleware.Mean,
			"store ms", c.Store, "p99 ms", c.Client.P99, "max ms", c.Client.Max,
			"trimmed client ms", c.Trimmed.Client, "trimmed max ms", c.Trimmed.Max)
		for _, m := range methods {
			all.With(m.name+" ms", c.Methods[m.name])
		}
		all.With("negative times", c.Negative)
		for _, s := range c.Slowest {
			slowest.Add(key...).With("method", s.Method, "client", s.Client, "request", s.Number, "client ms", s.Total,
				"server ms", s.Server, "middleware ms", s.Middleware, "store ms", s.Store, "cause", s.Cause)
		}
		chart := r.Lines(fmt.Sprintf("Response time during the run %s, ms", c.Combination))
		chart.Timeline("client", c.Client).Timeline("server", c.Server).Timeline("middleware", c.Middleware)
		chart.Detail = true
	}
	causes, slow := r.Table("Causes of the slowest 1 %", 1), 0
	for _, n := range sum.Causes {
		slow += n
	}
	byCount := func(a, b string) int { return sum.Causes[b] - sum.Causes[a] }
	for _, cause := range slices.SortedFunc(maps.Keys(sum.Causes), byCount) {
		causes.Add("cause", cause, "requests", sum.Causes[cause], "%", 100*float64(sum.Causes[cause])/float64(slow))
	}
	r.Notef("Client time is server time plus middleware time: network, HTTP and operating system on both sides.")
	r.Notef("Store time is the part of the server time that is spent reading the store.")
	r.Notef("Times are measured in µs and shown in ms. Trimmed figures exclude the slowest 1 %% of the requests.")
	r.Notef("A pause is think time. Combinations that differ only in their nonzero pause run concurrently.")
	r.Notef("A slow request is attributed to its longest stall, if that covers over a quarter of its latency.")
	r.Notef("Garbage collections and scheduling delays are measured to within a millisecond.")
	if res.Crash {
		r.Notef("Halfway through each run, one server was killed and its clients failed over. Its stall log is lost.")
	}
	return r
}

// total combines cells: it averages their means and adds up their counts.
func total(cells []Cell) Cell {
	sum, n := Cell{Methods: map[string]float64{}, Causes: map[string]int{}}, float64(len(cells))
	for _, c := range cells {
		sum.Client.Mean += c.Client.Mean / n
		sum.Server.Mean += c.Server.Mean / n
		sum.Middleware.Mean += c.Middleware.Mean / n
		sum.Trimmed.Client += c.Trimmed.Client / n
		sum.Store += c.Store / n
		sum.Negative += c.Negative
		sum.Repeated += c.Repeated
		sum.ChipsOff += c.ChipsOff
		sum.Longest = max(sum.Longest, c.Longest)
		for method, mean := range c.Methods {
			sum.Methods[method] += mean / n
		}
		for cause, requests := range c.Causes {
			sum.Causes[cause] += requests
		}
	}
	return sum
}

func (res Result) summary(sum Cell) string {
	if len(res.Cells) == 0 {
		return "Nothing was measured."
	}
	text := fmt.Sprintf("getPlayerName takes %.2f ms and readBalance %.2f ms, averaged over %d combinations.",
		sum.Methods["getPlayerName"], sum.Methods["readBalance"], len(res.Cells))
	text += fmt.Sprintf(" The store accounts for %.1f %% of the server time.", 100*sum.Store/max(sum.Server.Mean, 1e-9))
	if res.Crash {
		text += fmt.Sprintf(" Failover took at most %.0f ms: %d requests were retried, and %d chips are missing.",
			sum.Longest, sum.Repeated, sum.ChipsOff)
	}
	if sum.Negative > 0 {
		text += fmt.Sprintf(" %d requests have negative times, so the figures are invalid.", sum.Negative)
	}
	return text
}

// addTrend shows how latency grows with the number of clients, averaged over the reply sizes.
func (res Result) addTrend(r *report.Report) {
	groups := map[Combination][]Cell{}
	for _, c := range res.Cells {
		c.Reply = 0
		groups[c.Combination] = append(groups[c.Combination], c)
	}
	trend := r.Table("Scaling with the number of clients, averaged over reply sizes", 2, "client ms")
	first := map[int]float64{} // client time with the fewest clients, by pause
	order := func(a, b Combination) int { return cmp.Or(a.Pause-b.Pause, a.Clients-b.Clients) }
	for _, key := range slices.SortedFunc(maps.Keys(groups), order) {
		c := total(groups[key])
		first[key.Pause] = cmp.Or(first[key.Pause], c.Client.Mean)
		trend.Add("pause ms", key.Pause, "clients", key.Clients, "client ms", c.Client.Mean, "server ms", c.Server.Mean,
			"middleware ms", c.Middleware.Mean, "trimmed client ms", c.Trimmed.Client,
			"relative to fewest clients", c.Client.Mean/first[key.Pause])
		series, label := fmt.Sprint(key.Pause, " ms pause"), fmt.Sprint(key.Clients)
		r.Lines("Mean response time by number of clients, ms").Set(series, label, c.Client.Mean)
		r.Lines("Trimmed mean response time by number of clients, ms").Set(series, label, c.Trimmed.Client)
	}
}
