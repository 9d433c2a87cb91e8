package house

import (
	"cmp"
	"fmt"
	"slices"

	"klatch/internal/loadgen"
)

// Result is the outcome of [Options.Measure].
type Result struct {
	Crash    bool   `json:"crash"`
	Complete bool   `json:"complete"` // all combinations were measured
	Cells    []Cell `json:"cells"`
}

// Combination has the parameters of a load.
type Combination struct {
	Clients int `json:"clients"`
	Reply   int `json:"replyBytes"` // minimum size; 0: no padding
	Pause   int `json:"pause_ms"`
}

func (c Combination) String() string {
	return fmt.Sprintf("(%d clients, %d bytes, %d ms pause)", c.Clients, c.Reply, c.Pause)
}

// Cell is the outcome of one combination.
type Cell struct {
	Combination
	Client     loadgen.Times      `json:"client"` // the sum of Server and Middleware
	Server     loadgen.Times      `json:"server"`
	Middleware loadgen.Times      `json:"middleware"`
	Methods    map[string]float64 `json:"methods_ms"` // mean time at the client
	Store      float64            `json:"store_ms"`   // mean time that the server spent reading the store
	Negative   int                `json:"negative"`   // requests with a negative part; must be 0

	Trimmed Trimmed        `json:"withoutSlowestHundredth"`
	Slowest []Slow         `json:"slowest"` // two requests
	Causes  map[string]int `json:"causes"`  // of the slowest 1 %

	Failed   int     `json:"failed"`               // attempts without a reply
	Repeated int     `json:"repeated"`             // requests that succeeded on a retry
	Longest  float64 `json:"pause_ms_of_a_client"` // latency of the slowest of those
	ChipsOff int     `json:"chipsOff"`
}

// Parts splits a latency.
type Parts struct {
	Server     float64 `json:"server_ms"`
	Middleware float64 `json:"middleware_ms"`
}

// Trimmed has the means and the maximum without the slowest 1 % of the requests.
type Trimmed struct {
	Client float64 `json:"client_ms"`
	Parts
	Max float64 `json:"max_ms"` // at the client
}

// Slow is the breakdown of a slow request.
type Slow struct {
	Method string  `json:"method"`
	Client string  `json:"client"`
	Number int     `json:"number"` // among the client's requests, from 1
	Total  float64 `json:"total_ms"`
	Parts
	Store float64 `json:"store_ms"`
	Cause string  `json:"cause"`
}

// request is a measured request.
type request struct {
	reply
	number   int
	atClient loadgen.Span
}

func (r *request) middleware() int64 { return r.atClient.Length() - r.AtServer.Length() }

func ms(micros int64) float64 { return float64(micros) / 1000 }

// analyze fills the cell from its requests, which it sorts.
func (c *Cell) analyze(requests []request, stalls *allStalls) {
	slices.SortStableFunc(requests, func(a, b request) int {
		return cmp.Compare(b.atClient.Length(), a.atClient.Length())
	})
	c.Methods, c.Causes = map[string]float64{}, map[string]int{}
	n, slow := float64(len(requests)), (len(requests)+99)/100
	for i, r := range requests {
		total := ms(r.atClient.Length())
		parts := Parts{ms(r.AtServer.Length()), ms(r.middleware())}
		store := ms(r.Store)
		c.Methods[r.Method] += total * float64(len(methods)) / n
		c.Store += store / n
		if min(parts.Middleware, parts.Server-store, store) < 0 {
			c.Negative++
		}
		if r.retries > 0 {
			c.Failed += r.retries
			c.Repeated++
			c.Longest = max(c.Longest, total)
		}
		if i < 2 {
			c.Slowest = append(c.Slowest, Slow{r.Method, r.Client, r.number, total, parts, store, stalls.cause(&r)})
		}
		if i < slow {
			c.Causes[stalls.cause(&r)]++
			continue
		}
		t, rest := &c.Trimmed, n-float64(slow)
		t.Client += total / rest
		t.Server += parts.Server / rest
		t.Middleware += parts.Middleware / rest
		t.Max = max(t.Max, total)
	}
}
