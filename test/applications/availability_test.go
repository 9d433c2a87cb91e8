//go:build e2e && linux

package applications

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcert"
)

// faultDuration exceeds the clients' timeout, so that waiting for the fault to end saves no request.
const faultDuration = 13 * time.Second

// TestAvailability checks docs/contributing/clients.md where users see it: through HAProxy, in applications with few
// workers. The fleets run in turn, since together they overload two CPUs.
func TestAvailability(t *testing.T) {
	t.Run("postgres", func(t *testing.T) {
		f := startFleet(t, &cluster{postgres: startPostgres(t)}, bySeed)
		f.run("StoreOutage", testStoreOutage)
		f.run("AllNodesHang", testAllNodesHang)
		f.run("FalseAddresses", testFalseAddresses)
		f.run("Sidecar", testSidecar)
		f.run("NewNode", testNewNode)
		f.run("ReplaceAllNodes", testReplaceAllNodes)
		f.run("OnlyNodeRestarts", testOnlyNodeRestarts)
	})
	t.Run("embedded-tls", func(t *testing.T) {
		f := startFleet(t, &cluster{ca: testcert.New(t)}, bySeed)
		f.run("Election", testElection)
		f.run("ReplaceAllNodes", testReplaceAllNodes)
		f.run("FalseAddresses", testFalseAddresses)
	})
	t.Run("addressing", func(t *testing.T) {
		f := startFleet(t, &cluster{postgres: startPostgres(t)}, byList, bySeed, byDNS, byBalancer)
		f.run("NodeFaults", testNodeFaults)
		f.run("NewDNSRecord", testNewDNSRecord)
	})
}

// The victim is the seed, the first of the list and of the DNS name, and the balancer's choice.
func testNodeFaults(t *testing.T, f *fleet) {
	victim := f.started[0]
	link := func(fault pgtest.Fault) func() {
		return func() { victim.storeLink.Cause(fault, 1) }
	}
	f.waitUntilUsed(t, victim, f.clients...)
	users := f.newCrowd(t, victim)
	for _, fault := range []struct {
		name       string
		begin, end func()
	}{
		{"Hangs", victim.Pause, victim.Resume},
		{"StoreDisconnects", link(pgtest.CloseBefore), link(pgtest.None)},
		{"StoreIsSilent", link(pgtest.LoseRequest), link(pgtest.None)},
		{"Killed", victim.Kill, victim.Restart},
	} {
		t.Run(fault.name, func(t *testing.T) {
			f.waitUntilUsed(t, victim, f.clients...)
			wantLogLines := f.watchLogs(t)
			users.undergo(t, func() {
				fault.begin()
				time.Sleep(faultDuration)
				fault.end()
				f.waitReady(t, victim)
			})
			wantLogLines(0, 4)
		})
	}
}

// Saves fail after one call, and so leave the workers to the requests that only read.
func testStoreOutage(t *testing.T, f *fleet) {
	readers, writers := f.newStream(t), f.newStream(t)
	wantLogLines := f.watchLogs(t)
	defer func() { check(t, f.postgres.Restart()) }()
	f.postgres.Stop()
	stopped := time.Now()
	f.waitForMetric(t, 1, "klatch_problem", `problem="store-down"`)
	var reported time.Time
	var reads map[*deployment]results
	saves := writers.while(t, "PUT /app", 1, func() {
		reads = readers.while(t, "GET /app", 5, func() {
			for _, m := range f.running() {
				testkit.WaitFor(t, faultDuration, "a cluster-wide refusal", func() bool {
					_, err := f.get(m, "/v1/users/nobody/sessions")
					return err != nil && strings.Contains(err.Error(), "clusterWide")
				})
			}
			reported = time.Now()
			t.Logf("the nodes agreed on the outage after %s", reported.Sub(stopped))
			time.Sleep(time.Minute)
		})
	})
	for _, d := range f.deployments {
		reads[d].wantSuccess(t, d.name)
		reads[d].wantPrompt(t, d.name)
	}
	for _, d := range f.clients {
		refused := saves[d].where(func(r result) bool { return r.began.Add(r.took).After(reported) })
		calls := slices.DeleteFunc(f.callsOf(t, d, reported), func(l loggedCall) bool {
			return l.Method == http.MethodGet || l.URI == "/v1/session/turn" // a failed save returns its turn
		})
		t.Logf("%s: %d saves made %d calls", d.name, len(refused), len(calls))
		if len(calls) < len(refused)/2 || len(calls) > len(refused) {
			t.Errorf("%s: want one call per save", d.name)
		}
		other := refused.where(func(r result) bool { return r.status != http.StatusServiceUnavailable })
		if len(other) > 0 {
			t.Errorf("%s: %s, want 503", d.name, other[0].summary)
		}
	}
	wantLogLines(1, 8) // each node may be unready until its peers confirm the outage
}

// Requests that need their session keep arriving, and must not occupy the workers.
func testAllNodesHang(t *testing.T, f *fleet) {
	const (
		assetsPerSecond = 30
		settling        = 20 * time.Second
		sample          = 4 * time.Second
	)
	visitors, readers := f.newStream(t), f.newStream(t)
	wantLogLines := f.watchLogs(t)
	var hung, resumed time.Time
	var assets map[*deployment]results
	reads := readers.while(t, "GET /app", 2, func() {
		assets = visitors.while(t, getAsset, assetsPerSecond, func() {
			time.Sleep(sample)
			hung = time.Now()
			for _, m := range f.running() {
				m.Pause()
				defer m.Resume()
			}
			time.Sleep(settling + sample)
			resumed = time.Now()
		})
	})
	settled := func(r result) bool { return r.began.After(hung.Add(settling)) && r.began.Before(resumed) }
	for _, d := range f.deployments {
		before := assets[d].where(func(r result) bool { return r.began.Before(hung) })
		after := assets[d].where(settled)
		t.Logf("%s, before: %s", d.name, before)
		t.Logf("%s, in all: %s", d.name, assets[d])
		after.wantSuccess(t, d.name+", settled")
		after.wantPrompt(t, d.name)
		if got, limit := after.percentile(50), 2*before.percentile(50)+50*time.Millisecond; got > limit {
			t.Errorf("%s: the median is %s, want at most %s", d.name, got, limit)
		}
		for _, r := range reads[d].failed() {
			r.want(t, http.StatusServiceUnavailable) // never "no session"
		}
	}
	wantLogLines(3, 8)
	for _, m := range f.running() {
		f.waitReady(t, m)
	}
	for _, u := range readers {
		u.site.waitForRecovery(t)
		u.verify(t)
	}
}

func testElection(t *testing.T, f *fleet) {
	f.waitForMetric(t, 3, "klatch_store_voters")
	nodes := f.running()
	i := slices.IndexFunc(nodes, func(m *member) bool { return f.metric(t, m, "klatch_store_leader") == 1 })
	if i < 0 {
		t.Fatal("no node is the leader")
	}
	f.newCrowd(t, nil).undergo(t, func() {
		nodes[i].Kill()
		time.Sleep(faultDuration)
		nodes[i].Restart()
		f.waitReady(t, nodes[i])
	})
}

func testOnlyNodeRestarts(t *testing.T, f *fleet) {
	only := f.running()[0]
	stop(f.running()[1:]...)
	f.newCrowd(t, nil).undergo(t, func() {
		only.Kill()
		killed := time.Now()
		time.Sleep(2500 * time.Millisecond)
		only.Restart()
		f.waitReady(t, only)
		t.Logf("the node was down for %s", time.Since(killed))
	})
}
