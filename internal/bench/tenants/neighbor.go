package tenants

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/bench"
	"klatch/internal/tenant"
)

const (
	noisyHost    = "noisy.example"
	noisyLimit   = 100 // requests per second that the noisy tenant may send
	noisyFactor  = 10  // how many times as many it does send
	noisyClients = 10
	phaseLength  = 250 * time.Millisecond
)

// neighbor measures the requests of one tenant while another alternates between silence and overload.
func (r *run) neighbor(ctx context.Context) error {
	r.logf("measuring beside a noisy tenant")
	s, err := r.startSite(ctx, "", 0)
	if err != nil {
		return err
	}
	_, err = s.Tenants().Put(ctx, tenant.Condition{}, tenant.Draft{
		Name: "noisy", Hosts: []string{noisyHost}, Settings: map[string]string{"limits.rate": fmt.Sprint(noisyLimit)},
	})
	if err := errors.Join(err, s.populate(ctx, 1, sessionsPerSite)); err != nil {
		return err
	}
	const gap = time.Second / (noisyLimit * noisyFactor)
	noise := bench.Workload{Clients: noisyClients, Stagger: gap, Period: gap * noisyClients}
	noise.Do = func(ctx context.Context, _, _ int) error {
		accept := []int{http.StatusTooManyRequests, http.StatusNotFound} // a request without a session gets 404
		_, err := r.client.Send(ctx, bench.Request{URL: s.servers[0].URL, Host: noisyHost, Accept: accept})
		return err
	}
	var quiet, noisy []Spread
	for range max(r.Time/phaseLength, 1) * 4 { // many phases, because slow requests are rare
		alone, disturbed := r.bystanders(phaseLength, s), r.bystanders(phaseLength, s)
		err := errors.Join(alone.Run(ctx), noise.While(ctx, func() error { return disturbed.Run(ctx) }))
		if err != nil {
			return err
		}
		quiet, noisy = append(quiet, spreadOf(alone.Recorder)), append(noisy, spreadOf(disturbed.Recorder))
	}
	r.result.Quiet, r.result.Noisy = medians(quiet), medians(noisy)
	return nil
}

// medians discounts the phases that other load on the machine has disturbed.
func medians(phases []Spread) Spread {
	var p50, p99, longest []float64
	for _, p := range phases {
		p50, p99, longest = append(p50, p.P50), append(p99, p.P99), append(longest, p.Max)
	}
	return Spread{decile(5, p50), decile(5, p99), decile(5, longest)}
}
