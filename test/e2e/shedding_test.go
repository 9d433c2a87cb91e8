//go:build e2e && manual

package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
)

const (
	// clientTimeout is how long the clients of a generator wait. A later response is not useful.
	clientTimeout = 2 * time.Second
	// warmUp is the start of a load that is not measured.
	warmUp = time.Second
	// maxDialedPeak is the highest rate of which a generator without a pool can offer five times. It dials only about
	// 6,500 times a second, and then takes the CPU time of the store and the load balancer.
	maxDialedPeak = 1250
	// balancedCPU is the percentage of a core that each node behind HAProxy gets.
	balancedCPU = 10
)

// TestOverloadKeepsThroughput throttles the link to PostgreSQL, and offers ten times the rate that the node sustains.
func TestOverloadKeepsThroughput(t *testing.T) {
	loads := map[string]func(session string) (method, path, body string){
		"create sessions": func(string) (_, _, _ string) { return http.MethodPost, "/v1/sessions", kilobyteSession },
		"save sessions": func(session string) (_, _, _ string) {
			return http.MethodPatch, session, fmt.Sprintf(`{"b":%d}`, rand.N(1000))
		},
		"log in": func(string) (_, _, _ string) {
			return http.MethodPost, "/v1/sessions", fmt.Sprintf(`{"user":"%d",%s`, rand.Uint64(), kilobyteSession[1:])
		},
		"transact": func(string) (_, _, _ string) {
			return http.MethodPost, "/v1/transactions",
				fmt.Sprintf(`{"writes":[{"document":"%d","json":%s}]}`, rand.Uint64(), kilobyteSession)
		},
		"put documents": func(string) (_, _, _ string) {
			return http.MethodPut, fmt.Sprint("/v1/documents/", rand.Uint64()), kilobyteSession
		},
	}
	loads["save sessions once"] = loads["save sessions"] // with an Idempotency-Key, whose record is read first
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		t.Run(name, func(t *testing.T) {
			n, sessions := startThrottled(t)
			g := newGenerator(t, n.API, func() (_, _, _ string) { return loads[name](sessions[rand.N(len(sessions))]) })
			g.keyed = strings.HasSuffix(name, " once")
			g.checkOverload(t, g.peak(t), 10, 0.8, 2*time.Second)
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
	sessions = n.seedSessions()
	link.Throttle(300_000)
	return n, sessions
}

// seedSessions creates sessions and returns their paths.
func (n *node) seedSessions() (paths []string) {
	for range 2000 {
		created := n.do(http.MethodPost, "/v1/sessions", kilobyteSession, []int{http.StatusCreated})
		paths = append(paths, "/v1/sessions/"+created.session.ID)
	}
	return paths
}

// TestOverloadOfCPU limits a node's CPU time, and offers five times the rate that it sustains. It needs root.
//
// Only clients that bound their requests in flight keep the throughput. With the others, the node must recover.
func TestOverloadOfCPU(t *testing.T) {
	for _, c := range []struct {
		name     string
		pool     int // connections, or 0 for no limit
		cpu      int // percent of a core
		share    float64
		recovery time.Duration
	}{
		{"bounded", 256, 15, 0.7, 5 * time.Second},
		{"pool", 2000, 15, 0, 15 * time.Second},
		{"dialing", 0, 10, 0, 15 * time.Second},
	} {
		for _, saves := range []int{100, 20} {
			t.Run(fmt.Sprintf("%s,saves=%d", c.name, saves), func(t *testing.T) {
				n := startNodes(t, 1)[0]
				g := newGenerator(t, n.API, readsAndSaves(n.seedSessions(), saves))
				if c.pool > 0 {
					g.openPool(t, c.pool)
				}
				n.LimitCPU(c.cpu)
				g.checkOverload(t, g.limitedPeak(t, nodes{n}, c.cpu), 5, c.share, c.recovery)
			})
		}
	}
}

// readsAndSaves returns requests of which the given percentage are saves.
func readsAndSaves(sessions []string, saves int) func() (method, path, body string) {
	return func() (_, _, _ string) {
		session := sessions[rand.N(len(sessions))]
		if rand.N(100) < saves {
			return http.MethodPatch, session, fmt.Sprintf(`{"b":%d}`, rand.N(1000))
		}
		return http.MethodGet, session, ""
	}
}

// TestOverloadBehindHAProxy offers three nodes five times the rate that their CPU time sustains, while each holds 600
// idle event streams. It needs root.
func TestOverloadBehindHAProxy(t *testing.T) {
	// The default NODE_MAXCONN is over a second of work for such a node, so some responses come too late.
	const share = 0.5
	t.Run("sessions", func(t *testing.T) {
		all := startWithSlowOrigin(t)
		requests := readsAndSaves(all[0].seedSessions(), 50)
		address := starveBehindHAProxy(t, all, func(n *node) string { return n.API })
		g := newGenerator(t, address, requests)
		g.checkOverload(t, g.limitedPeak(t, all, balancedCPU), 5, share, 5*time.Second)
	})
	t.Run("slow origin", func(t *testing.T) {
		address := starveBehindHAProxy(t, startWithSlowOrigin(t), func(n *node) string { return n.Proxy })
		g := newGenerator(t, address, uncachedPage)
		g.trials = []int{300, 600}
		g.checkOverload(t, g.peak(t), 5, share, 5*time.Second)
	})
}

// startWithSlowOrigin starts three nodes on PostgreSQL, whose origin takes 500 ms.
func startWithSlowOrigin(t *testing.T) nodes {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(500 * time.Millisecond)
		w.Header().Set("Cache-Control", "no-store")
	}))
	t.Cleanup(origin.Close)
	_, store, database := startPostgres(t)
	return startNodesOn(t, 3, store, "--store.user", database, "--origin", origin.URL)
}

func uncachedPage() (method, path, body string) {
	return http.MethodGet, fmt.Sprint("/", rand.Uint64()), ""
}

// starveBehindHAProxy gives each node idle event streams and a tenth of a core, and returns the address of an HAProxy
// in front of them. The test fails if that ever has no server.
func starveBehindHAProxy(t *testing.T, all nodes, listener func(*node) string) (address string) {
	address = testkit.ReserveAddress(t)
	env := []string{"NONSTICKY=" + address, "STICKY=" + testkit.ReserveAddress(t)}
	for i, n := range all {
		for range 600 {
			stream, err := getAsScript("http://" + n.API + "/v1/events?topic=document:idle")
			check(t, err)
			t.Cleanup(func() { stream.Body.Close() })
			if stream.StatusCode != http.StatusOK {
				t.Fatalf("GET /v1/events = %s, want 200", stream.Status)
			}
		}
		n.LimitCPU(balancedCPU)
		env = append(env, fmt.Sprintf("NODE%d=%s", i+1, listener(n)))
	}
	balancer := startProgram(t, address, env, "haproxy", "-db", "-f", "../../deploy/haproxy/haproxy.cfg")
	t.Cleanup(func() {
		if got := strings.Count(balancer.Log(), "'nonsticky_nodes' has no server available"); got > 0 {
			t.Errorf("HAProxy had no server %d times, want never", got)
		}
	})
	return address
}

// TestOverloadIsNotWaiting stops a node for 60 ms in 100, while its requests wait for a slow origin. It has CPU time to
// spare, so none may fail.
func TestOverloadIsNotWaiting(t *testing.T) {
	n := startWithSlowOrigin(t)[0]
	stop := startLoad(t, loadgen.Workload{Clients: 1, Pause: 40 * time.Millisecond, Do: func(_, _ int) {
		n.Pause()
		time.Sleep(60 * time.Millisecond)
		n.Resume()
	}})
	defer stop()
	g := newGenerator(t, n.Proxy, uncachedPage)
	g.client.Timeout = maxWait
	g.offer(250, 12*time.Second)
	g.clients.Wait()
	sent := len(g.results)
	failed := slices.DeleteFunc(g.results, func(r exchange) bool { return r.status == http.StatusOK })
	if len(failed) > 0 {
		t.Errorf("%d of %d requests failed, want none", len(failed), sent)
	}
}

// generator sends requests and records their results.
type generator struct {
	url    string
	next   func() (method, path, body string)
	trials []int // the numbers of clients with which to find the peak
	keyed  bool  // requests have an Idempotency-Key
	client *http.Client
	pool   chan *http.Client // if set, replaces client; a request fails if none is free

	clients sync.WaitGroup
	mu      sync.Mutex // guards results
	results []exchange
}

func newGenerator(t *testing.T, address string, next func() (method, path, body string)) *generator {
	client := newImpatientClient()
	t.Cleanup(client.CloseIdleConnections)
	return &generator{url: "http://" + address, next: next, trials: []int{16, 64, 128}, client: client}
}

func newImpatientClient() *http.Client {
	dialer := &net.Dialer{Timeout: clientTimeout} // net/http keeps dialing after a request has timed out
	transport := &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 10_000}
	return &http.Client{Timeout: clientTimeout, Transport: transport}
}

// openPool limits the generator to size connections, and opens them.
func (g *generator) openPool(t *testing.T, size int) {
	g.pool = make(chan *http.Client, size)
	for range size {
		client := newImpatientClient()
		t.Cleanup(client.CloseIdleConnections)
		g.request(client)
		g.pool <- client
	}
}

type exchange struct {
	sent, received time.Time
	status         int // 0 without a response
}

// checkOverload offers factor times the peak throughput, and expects the node to keep the given share of the peak.
func (g *generator) checkOverload(t *testing.T, peak, factor, share float64, recovery time.Duration) {
	began := time.Now()
	g.offer(factor*peak, 20*time.Second)
	ended := time.Now()
	g.offer(peak/2, recovery+min(recovery, 5*time.Second))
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
	if offered < 0.95*factor*peak {
		t.Errorf("the generator offered %.0f requests per second, want %.0f", offered, factor*peak)
	}
	if useful < share*peak {
		t.Errorf("useful throughput = %.0f per second, want at least %.0f", useful, share*peak)
	}
	if lastFailed > recovery {
		t.Errorf("a request sent %s after the flood failed, want none after %s", lastFailed, recovery)
	}
}

// peak returns the highest throughput of the trials.
func (g *generator) peak(t *testing.T) (rate float64) {
	for _, clients := range g.trials {
		rate = max(rate, g.sustain(t.Context(), clients))
	}
	return rate
}

// limitedPeak returns the peak of nodes that have a percentage of a core. On a machine so fast that the generator could
// not overload them, it first lowers that percentage.
func (g *generator) limitedPeak(t *testing.T, all nodes, percent int) float64 {
	peak := g.peak(t)
	for g.pool == nil && peak > maxDialedPeak && percent > 1 {
		percent = max(1, int(float64(percent)*maxDialedPeak/peak))
		t.Logf("peak %.0f/s; going on with %d %% of a core", peak, percent)
		for _, n := range all {
			n.LimitCPU(percent)
		}
		peak = g.peak(t)
	}
	return peak
}

// sustain returns the throughput of clients that each wait for their response.
func (g *generator) sustain(ctx context.Context, clients int) float64 {
	from := time.Now().Add(warmUp)
	to := from.Add(3 * time.Second)
	loadgen.Workload{Clients: clients, Duration: time.Until(to), Do: func(_, _ int) { g.send() }}.Run(ctx)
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
	r := exchange{sent: time.Now()}
	select {
	case client := <-g.pool:
		r.status = g.request(client)
		g.pool <- client
	default:
		if g.pool == nil {
			r.status = g.request(g.client)
		}
	}
	r.received = time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.results = append(g.results, r)
}

func (g *generator) request(client *http.Client) (status int) {
	method, path, body := g.next()
	request, _ := http.NewRequest(method, g.url+path, strings.NewReader(body))
	if strings.HasPrefix(path, "/v1/") {
		request.Header.Set("Authorization", "Bearer test") // HAProxy strips Klatch-Client, and a bare GET is refused
	}
	if g.keyed {
		request.Header.Set("Idempotency-Key", fmt.Sprint(rand.Uint64()))
	}
	response, err := client.Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return 0
	}
	return response.StatusCode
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
