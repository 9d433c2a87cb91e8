//go:build e2e && manual

package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/bench"
	"klatch/internal/testkit/pgtest"
)

const (
	// clientTimeout is how long the clients of TestOverloadKeepsThroughput wait. A later response is not useful.
	clientTimeout = 2 * time.Second
	// warmUp is the start of a load that is not measured.
	warmUp = time.Second
)

// TestOverloadKeepsThroughput throttles the link to PostgreSQL, and offers ten times the rate that the node sustains.
func TestOverloadKeepsThroughput(t *testing.T) {
	loads := map[string]func(session string) (method, path, body string){
		"create sessions": func(string) (_, _, _ string) { return http.MethodPost, "/v1/sessions", kilobyteSession },
		"save sessions": func(session string) (_, _, _ string) {
			return http.MethodPatch, session, fmt.Sprintf(`{"attributes":{"b":%d}}`, rand.N(1000))
		},
		"put documents": func(string) (_, _, _ string) {
			return http.MethodPut, fmt.Sprint("/v1/documents/", rand.Uint64()), kilobyteSession
		},
	}
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		t.Run(name, func(t *testing.T) {
			n, sessions := startThrottled(t)
			g := &generator{
				url:    "http://" + n.API,
				next:   func() (_, _, _ string) { return loads[name](sessions[rand.N(len(sessions))]) },
				client: &http.Client{Timeout: clientTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 10_000}},
			}
			defer g.client.CloseIdleConnections()
			g.checkOverload(t)
		})
	}
}

var kilobyteSession = fmt.Sprintf(`{"attributes":{"a":%q}}`, strings.Repeat("x", 1000))

// startThrottled starts a node whose store completes about 200 writes a second. It returns the paths of its sessions.
func startThrottled(t *testing.T) (n *node, sessions []string) {
	server, _, database := startPostgres(t)
	link, err := pgtest.NewProxy(server)
	check(t, err)
	t.Cleanup(link.Close)
	n = launchNodes(t, 1, link.URL(database), "--store.user", database)[0]
	n.WaitReady()
	for range 2000 {
		created := n.do(http.MethodPost, "/v1/sessions", kilobyteSession, []int{http.StatusCreated})
		sessions = append(sessions, "/v1/sessions/"+created.session.ID)
	}
	link.Throttle(300_000)
	return n, sessions
}

// generator sends requests and records their results.
type generator struct {
	url    string
	next   func() (method, path, body string)
	client *http.Client

	clients sync.WaitGroup
	mu      sync.Mutex // guards results
	results []exchange
}

type exchange struct {
	sent, received time.Time
	status         int // 0 after a timeout
}

func (g *generator) checkOverload(t *testing.T) {
	peak := max(g.sustain(t.Context(), 16), g.sustain(t.Context(), 64), g.sustain(t.Context(), 128))
	began := time.Now()
	g.offer(10*peak, 20*time.Second)
	ended := time.Now()
	g.offer(peak/2, 4*time.Second)
	g.clients.Wait()

	useful, offered, statuses := g.throughput(began.Add(warmUp), ended), 0.0, map[int]int{}
	var lastFailed, lastSlow time.Duration // since the end of the flood
	for _, r := range g.results {
		if r.sent.After(began) && r.sent.Before(ended) {
			offered += 1 / ended.Sub(began).Seconds()
			statuses[r.status]++
		} else if r.status/100 != 2 {
			lastFailed = max(lastFailed, r.sent.Sub(ended))
		} else if r.received.Sub(r.sent) > 250*time.Millisecond {
			lastSlow = max(lastSlow, r.sent.Sub(ended))
		}
	}
	t.Logf("peak %.0f/s; offered %.0f/s; useful %.0f/s (%.0f %%); statuses %v",
		peak, offered, useful, 100*useful/peak, statuses)
	t.Logf("afterwards, requests failed for %.2f s, and took over 250 ms for %.2f s",
		lastFailed.Seconds(), lastSlow.Seconds())
	if offered < 9.5*peak {
		t.Errorf("the generator offered %.0f requests per second, want %.0f", offered, 10*peak)
	}
	if useful < 0.8*peak {
		t.Errorf("useful throughput = %.0f per second, want at least 80 %% of %.0f", useful, peak)
	}
	if lastFailed > 2*time.Second {
		t.Errorf("a request sent %s after the flood failed, want none after 2 s", lastFailed)
	}
}

// sustain returns the throughput of clients that each wait for their response.
func (g *generator) sustain(ctx context.Context, clients int) float64 {
	from := time.Now().Add(warmUp)
	to := from.Add(3 * time.Second)
	bench.Workload{Clients: clients, Duration: time.Until(to), Do: func(_, _ int) { g.send() }}.Run(ctx)
	return g.throughput(from, to)
}

// offer starts rate requests per second for the duration, without waiting for responses.
func (g *generator) offer(rate float64, duration time.Duration) {
	began := time.Now()
	for i := 0.0; time.Since(began) < duration; i++ {
		time.Sleep(time.Duration(i/rate*float64(time.Second)) - time.Since(began))
		g.clients.Go(g.send)
	}
}

func (g *generator) send() {
	method, path, body := g.next()
	r := exchange{sent: time.Now()}
	request, _ := http.NewRequest(method, g.url+path, strings.NewReader(body))
	if response, err := g.client.Do(request); err == nil {
		if _, err := io.Copy(io.Discard, response.Body); err == nil {
			r.status = response.StatusCode
		}
		response.Body.Close()
	}
	r.received = time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.results = append(g.results, r)
}

// throughput returns the successful responses per second within a period.
func (g *generator) throughput(from, to time.Time) (rate float64) {
	for _, r := range g.results {
		if r.status/100 == 2 && r.received.After(from) && r.received.Before(to) {
			rate += 1 / to.Sub(from).Seconds()
		}
	}
	return rate
}
