//go:build e2e && linux

package applications

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
)

// Each old node is stopped as soon as its successor is ready, the seed first.
func testReplaceAllNodes(t *testing.T, f *fleet) {
	f.newCrowd(t, nil).undergo(t, func() {
		for _, old := range f.running() {
			f.add(t)
			stop(old)
		}
	})
}

// A new node takes its share of the sessions, and no other session moves.
func testNewNode(t *testing.T, f *fleet) {
	const sessions = 60 // per client
	type placement struct {
		browser
		node *member
	}
	for _, m := range f.running() {
		f.waitUntilUsed(t, m, f.clients...)
	}
	before := map[*deployment][]placement{}
	for _, d := range f.clients {
		for range sessions {
			b := d.visit(t)
			before[d] = append(before[d], placement{b, f.nodeOf(t, d, b)})
		}
	}
	added := f.add(t)
	defer stop(added)
	f.waitUntilUsed(t, added, f.clients...)
	for _, d := range f.clients {
		moved := 0
		for _, p := range before[d] {
			if got := f.nodeOf(t, d, p.browser); got == added {
				moved++
			} else if got != p.node {
				t.Errorf("%s: a session moved from %s to %s, want it to stay", d.name, p.node.Name, got.Name)
			}
		}
		t.Logf("%s: the fourth node took %d of %d sessions", d.name, moved, sessions)
		if moved < 3 || moved > sessions/2 { // by chance, once in 60,000 runs
			t.Errorf("%s: want about a quarter", d.name)
		}
	}
}

// Without discovery, a client finds a node through DNS. A JVM caches lookups for 30 seconds.
func testNewDNSRecord(t *testing.T, f *fleet) {
	added := f.add(t)
	f.publish(t, "all", added.ip)
	for _, d := range f.clients {
		if d.addressing.name == byDNS.name {
			f.waitUntilUsed(t, added, d)
		}
	}
	for _, d := range f.clients {
		if d.addressing.name != byBalancer.name {
			continue
		}
		for range 20 {
			if f.nodeOf(t, d, d.visit(t)) == added {
				t.Fatalf("%s called %s, want only the nodes behind its balancer", d.name, added.Name)
			}
		}
	}
}

// A node on the applications' host gets all calls while it is healthy.
func testSidecar(t *testing.T, f *fleet) {
	sidecar := f.addOn(t, f.bridge.Namespace, f.bridge.Address(netns.BridgeHost))
	defer stop(sidecar)
	users := f.newCrowd(t, nil)
	wantPreferred := func() {
		f.waitUntilUsed(t, sidecar, f.clients...)
		for _, u := range users.users {
			if u.deployment.embedsNodes() {
				continue
			}
			if got := f.nodeOf(t, u.deployment, u.browser); got != sidecar {
				t.Errorf("%s called %s, want the sidecar %s", u.deployment.name, got.Name, sidecar.Name)
			}
		}
	}
	wantPreferred()
	wantLogLines := f.watchLogs(t)
	users.undergo(t, sidecar.Kill)
	sidecar.Restart()
	wantPreferred()
	wantLogLines(2, 2)
}

// One node advertises a stranger's address, and another an address that never responds. Both are on the applications'
// host, so the clients would prefer them. Neither may get the token, or cause a delay or a log line.
func testFalseAddresses(t *testing.T, f *fleet) {
	var connections atomic.Int64
	stranger := &httptest.Server{Listener: f.listen(t), Config: &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.TLS != nil {
				t.Errorf("%s accepted the stranger's certificate", r.Host)
			}
			if r.URL.Path != "/readyz" || r.Header.Get("Authorization") != "" {
				t.Errorf("%s sent the stranger %s with %v, want only probes without a token", r.Host, r.URL, r.Header)
			}
			w.Header().Set("Connection", "close")
			fmt.Fprint(w, `{"ready": true, "node": "n4", "id": "0123456789abcdef"}`) // a node of another cluster
		}),
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				connections.Add(1)
			}
		},
		ErrorLog: log.New(io.Discard, "", 0),
	}}
	if f.ca != nil {
		stranger.StartTLS()
	} else {
		stranger.Start()
	}
	defer stranger.Close()

	for _, m := range f.running() {
		f.waitUntilUsed(t, m, f.clients...)
	}
	wantLogLines := f.watchLogs(t)
	var added []*member
	defer func() { stop(added...) }()
	for _, listener := range []net.Listener{f.listen(t), stranger.Listener} {
		flags := []string{"--http-advertise", listener.Addr().String()}
		if f.postgres == nil {
			flags = append(flags, "--store.voters", "0") // a change of the voters would delay requests
		}
		added = append(added, f.add(t, flags...))
	}
	recorded := f.newCrowd(t, nil).undergo(t, func() {
		testkit.WaitFor(t, time.Minute, "three probes per client", func() bool {
			return int(connections.Load()) >= 3*len(f.clients)
		})
	})
	for _, d := range f.clients {
		recorded[d].wantPrompt(t, d.name)
	}
	wantLogLines(0, 0)
}

// stop shuts nodes down gracefully, all at once.
func stop(members ...*member) {
	var nodes testcluster.Cluster
	for _, m := range members {
		nodes = append(nodes, m.Node)
	}
	nodes.Stop()
}
