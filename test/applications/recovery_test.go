//go:build e2e && linux

package applications

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/internal/testkit/testcluster"
)

var (
	recoveryCPU     = flag.Int("recovery.cpu", 5, "the node's CPU limit, in percent of a core")
	recoveryServers = flag.Int("recovery.servers", 4, "the number of processes of each application")
	recoveryClients = flag.String("recovery.clients", "", "the absolute path of another checkout with built clients")
)

const (
	usualLoad   = 0.8              // as a share of the capacity
	pageTimeout = 10 * time.Second // a later page counts as failed, because its visitor has left
	minSuccess  = 95               // percent
	// maxRecovery leaves the spare fifth of the capacity enough time for the whole backlog of the pause.
	maxRecovery = 40 * time.Second
)

// TestRecovery checks that an overload ends when its cause ends. A busy node falls behind once, and the clients' calls
// time out. Their retries and TLS handshakes must not then keep the node overloaded, which would be a metastable
// failure (Bronson et al., HotOS 2021).
//
// No load balancer limits the requests in flight, so the clients have to protect the node by themselves. The
// applications run in turn, since together they overload two CPUs.
func TestRecovery(t *testing.T) {
	for _, application := range []Application{Express, Django, Tomcat} {
		t.Run(application.Name, func(t *testing.T) {
			s := startBusySite(t, application, *recoveryClients)
			s.paceBy(t, startBusySite(t, application, ""))

			t.Run("Pause", func(t *testing.T) {
				s.wantRecovery(t, func() {
					s.nodes[0].Pause()
					s.offer(usualLoad, 8*time.Second)
					s.nodes[0].Resume()
				})
			})
			t.Run("Flood", func(t *testing.T) {
				s.wantRecovery(t, func() { s.offer(2, 15*time.Second) })
			})
		})
	}
}

// busySite is one node with TLS and a CPU limit, the servers of an application, and their users.
type busySite struct {
	site
	browsers []browser
	turn     atomic.Int64 // selects the next browser

	inFlight sync.WaitGroup
	mu       sync.Mutex // guards the fields below
	load     float64    // as a share of the capacity
	offered  results
}

func startBusySite(t *testing.T, application Application, checkout string) *busySite {
	s := &busySite{site: site{application: application, nodes: testcluster.New(t, 1)}}
	node, ca := s.nodes[0], testcert.New(t)
	token, tokens := createTokens(t, s.nodes)
	cert, key := filepath.Join(node.Dir, "node.pem"), filepath.Join(node.Dir, "node.key")
	ca.Issue(t, cert, key, time.Now().Add(time.Hour), node.Name, "127.0.0.1")
	node.Start("--store", testcluster.SQLite(t), "--api-tokens", tokens, "--tls.cert", cert, "--tls.key", key)

	for i := range *recoveryServers {
		server := &Server{
			Name: fmt.Sprint("n", i+1), Address: testkit.ReserveAddress(t), Workers: tomcatThreads,
			Checkout: checkout,
		}
		application.start(t, server,
			"KLATCH_NODES=https://"+node.API, "KLATCH_TOKEN="+token, "KLATCH_CA="+ca.File, javaOptions)
		server.waitReady()
		s.servers = append(s.servers, server)
	}
	s.waitForRecovery(t)
	for i := range 500 { // enough that a user's saves rarely overlap
		s.url = "http://" + s.servers[i%len(s.servers)].Address
		s.browsers = append(s.browsers, s.login(t))
	}
	warmUp, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	s.saturate(warmUp, func() {}) // opens the connections, and lets the runtimes compile
	node.LimitCPU(*recoveryCPU)
	return s
}

// requestPage sends the next user's request. One in five changes the session.
func (s *busySite) requestPage() result {
	b := s.browsers[int(s.turn.Add(1))%len(s.browsers)]
	if rand.N(5) == 0 {
		return b.measure("PUT /app")
	}
	return b.measure("GET /app")
}

// saturate runs users who each wait for their response, until ctx is done. It calls served after each success.
func (s *busySite) saturate(ctx context.Context, served func()) {
	loadgen.Workload{Clients: 32, Do: func(_, _ int) {
		if s.requestPage().ok {
			served()
		}
	}}.Run(ctx)
}

// paceBy saturates an identical site for the rest of the test, and requests s.load pages for each that it serves.
//
// Measuring the capacity once would not do. A virtual machine's speed drifts by more than the spare fifth within a
// minute, and an error of a twentieth already makes the backlog outlast maxRecovery.
func (s *busySite) paceBy(t *testing.T, reference *busySite) {
	var due float64 // guarded by s.mu
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		reference.saturate(t.Context(), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			for due += s.load; due >= 1; due-- {
				s.visit()
			}
		})
	})
}

// visit requests a page. Like an independent visitor, it does not wait for earlier responses. The caller holds s.mu.
func (s *busySite) visit() {
	i := len(s.offered)
	s.offered = append(s.offered, result{began: time.Now(), took: pageTimeout}) // failed, until it succeeds
	s.inFlight.Go(func() {
		r := s.requestPage()
		r.ok = r.ok && r.took <= pageTimeout
		s.mu.Lock()
		defer s.mu.Unlock()
		s.offered[i] = r
	})
}

// offer requests pages at a share of the capacity.
func (s *busySite) offer(load float64, duration time.Duration) {
	s.setLoad(load)
	time.Sleep(duration)
	s.setLoad(0)
}

func (s *busySite) setLoad(load float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.load = load
}

// wantRecovery offers the usual load before and after an overload. Pages must succeed before it, and in two
// consecutive periods that begin at most maxRecovery after it.
func (s *busySite) wantRecovery(t *testing.T, overload func()) {
	const period = 10 * time.Second
	defer s.inFlight.Wait()
	s.waitForRecovery(t) // from the previous scenario
	started := time.Now()
	s.offer(usualLoad, period+pageTimeout)
	if !s.succeeded(t, "before", started, period) {
		t.Fatalf("want %d %% before the overload; is the machine idle?", minSuccess)
	}

	began := time.Now()
	overload()
	ended := time.Now()
	s.offer(usualLoad, pageTimeout) // a period is judged once its last page is due
	s.succeeded(t, "during", began, ended.Sub(began))
	var recovery time.Duration // until the end of the last bad period
	for since := time.Duration(0); since < recovery+2*period; since += period {
		s.offer(usualLoad, period)
		if !s.succeeded(t, fmt.Sprintf("from %s after", since), ended.Add(since), period) {
			recovery = since + period
		}
		if recovery > maxRecovery {
			t.Fatalf("no recovery, want %d %% within %s", minSuccess, maxRecovery)
		}
	}
	t.Logf("recovered within %s", recovery)
}

// succeeded logs the results of the pages that were requested in a period, and reports whether they reach minSuccess.
func (s *busySite) succeeded(t *testing.T, name string, from time.Time, length time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	pages := s.offered.where(func(r result) bool { return r.began.After(from) && r.began.Sub(from) <= length })
	if len(pages) == 0 {
		t.Fatal("the reference served no page; raise -recovery.cpu")
	}
	got := 100 * float64(len(pages)-len(pages.failed())) / float64(len(pages))
	t.Logf("%-16s %5.1f %% of %d pages succeeded; median %s",
		name, got, len(pages), min(pages.percentile(50), pageTimeout))
	return got >= minSuccess
}
