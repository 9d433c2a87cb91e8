package tenants

import (
	"fmt"
	"net/http"
	"time"

	"klatch/internal/loadgen"
)

const (
	noisyHost    = "noisy.example"
	noisyLimit   = 100 // requests per second that the noisy tenant may send
	noisyFactor  = 10  // how many times as many it does send
	noisyClients = 10
	phaseLength  = 250 * time.Millisecond
)

// neighbor measures the requests of one tenant while another alternates between silence and overload.
func (r run) neighbor() {
	r.Step("measuring with a noisy neighbor")
	s := startSite(r.Runner, memory, nil, 0)
	s.put(tenant{"noisy", []string{noisyHost}, map[string]string{"limits.rate": fmt.Sprint(noisyLimit)}})
	s.populate(1, sessionsPerSite)
	const gap = time.Second / (noisyLimit * noisyFactor)
	noise := loadgen.Workload{Clients: noisyClients, Stagger: gap, Period: gap * noisyClients, Do: func(int, int) {
		accept := []int{http.StatusTooManyRequests, http.StatusNotFound} // a request without a session gets 404
		r.Send(loadgen.Request{URL: s.urls[0], Host: noisyHost, Accept: accept})
	}}
	var quiet, noisy []Spread
	for range max(r.Time/phaseLength, 1) * 4 { // many phases, because slow requests are rare
		quiet = append(quiet, r.idle(phaseLength, s))
		noise.While(r.Context, func() { noisy = append(noisy, r.idle(phaseLength, s)) })
	}
	r.Quiet, r.Noisy = medians(quiet), medians(noisy)
}

// medians discounts the phases that other load on the machine has disturbed.
func medians(phases []Spread) Spread {
	var p50, p99, longest []float64
	for _, p := range phases {
		p50, p99, longest = append(p50, p.P50), append(p99, p.P99), append(longest, p.Max)
	}
	return Spread{median(p50), median(p99), median(longest)}
}
