//go:build e2e && linux

package applications

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// newSettings differ between the nodes while the test adds or removes them.
var newSettings = []string{"--session.independent=default,lastSeen", "--session.no-wait=POST /poll"}

// TestUpgrade follows docs/operations/upgrade.md under load. It upgrades the nodes from bin/klatch-older, adds
// settings, and upgrades the applications from those in bin/older. Then it rolls back in reverse. No request may fail,
// nobody may be logged out, no write may be lost, and no logout may be undone.
func TestUpgrade(t *testing.T) {
	older := build{"older", testcluster.Binary(t, "klatch-older"), testcluster.Binary(t, "older")}
	newer := build{"newer", testcluster.Binary(t, "klatch"), testcluster.Root(t)}
	r := startRollout(t, older)
	r.underLoad(func() {
		r.observe("all older")
		r.rollNodes("upgrade", newer)
		r.rollNodes("add the settings to", newer, newSettings...)
		r.rollServers("upgrade", newer)
	})
	r.underLoad(func() {
		r.rollServers("roll back", older)
		r.rollNodes("remove the settings from", newer)
		r.rollNodes("roll back", older)
	})
}

// build is a version of klatch and its clients.
type build struct{ name, program, checkout string }

// rollout is three nodes with the embedded store, and a site for each framework. Their load balancers are not sticky,
// so during a rollout, each session alternates between the two versions of a client.
type rollout struct {
	t     *testing.T
	nodes testcluster.Cluster
	flags []string // of all nodes
	env   []string // of all servers
	sites []*rollingSite
}

type rollingSite struct {
	site
	control  string // the address of HAProxy's runtime API
	groups   []*group
	draining sync.RWMutex // held for reading during each step of a group

	mu     sync.Mutex     // guards counts
	counts map[string]int // of the successful steps, and of the pages of each server
}

func startRollout(t *testing.T, b build) *rollout {
	r := &rollout{t: t, nodes: testcluster.New(t, 3)}
	var urls []string
	for _, n := range r.nodes {
		n.Program = b.program
		urls = append(urls, "http://"+n.API)
	}
	token, tokens := createTokens(t, r.nodes)
	r.flags = []string{"--store", r.nodes.InitEmbedded(), "--api-tokens", tokens, "--drain-grace", "3s"}
	r.nodes.Start(r.flags...)
	r.waitForNodes()

	r.env = []string{
		"KLATCH_NODES=" + strings.Join(urls, ","), "KLATCH_TOKEN=" + token, javaOptions,
		"NODE_DEBUG=module", "PYTHONVERBOSE=1", // for clientFile
	}
	for _, application := range []Application{Tomcat, Spring, Express, Django} {
		s := &rollingSite{site: site{application: application}, counts: map[string]int{}}
		s.control = testkit.ReserveAddress(t)
		addresses := []string{testkit.ReserveAddress(t), testkit.ReserveAddress(t)}
		for i, address := range addresses {
			s.servers = append(s.servers, r.startServer(application, i, address, b))
		}
		balancer := testcluster.StartBalancer(t, "haproxy", addresses,
			"\nglobal\n", "\nglobal\n  stats socket "+s.control+" level admin\n",
			"inter 250ms", "inter 2s downinter 250ms") // or health checks would be most of the load
		s.url = balancer["non-sticky"]
		for range workers {
			g := &group{t: t, site: s}
			check(t, g.logIn())
			s.groups = append(s.groups, g)
		}
		r.sites = append(r.sites, s)
	}
	return r
}

func (r *rollout) waitForNodes() {
	r.nodes.WaitHealthy()
	for _, n := range r.nodes {
		testkit.WaitFor(r.t, testcluster.Timeout, "three voters", func() bool {
			return n.Metric("klatch_store_voters") == 3
		})
	}
}

// clientFile matches a file of a client, and captures its checkout. Node.js and Python log the files that they load,
// and Java keeps its jars open.
var clientFile = regexp.MustCompile(`(/[^"'\s]*)/clients/(?:java/target/|node/lib/|python/klatch)`)

// startServer starts a server, and checks that it has loaded the build's client and no other.
func (r *rollout) startServer(application Application, i int, address string, b build) *Server {
	s := &Server{Name: fmt.Sprint(b.name, i+1), Address: address, Workers: 4 * workers, Checkout: b.checkout}
	application.StartServer(r.t, s, r.env...)
	files := s.Log()
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.PID())) // the pattern is valid
	for _, descriptor := range descriptors {
		file, _ := os.Readlink(descriptor) // a socket may have been closed meanwhile
		files += "\n" + file
	}
	matches := clientFile.FindAllStringSubmatch(files, -1)
	if matches == nil {
		r.t.Fatalf("%s %s has loaded no client", application.Name, s.Name)
	}
	for _, match := range matches {
		if match[1] != b.checkout {
			r.t.Fatalf("%s %s has loaded %s, want the client in %s", application.Name, s.Name, match[0], b.checkout)
		}
	}
	return s
}

// rollNodes restarts one node at a time, and checks that it then runs the build.
func (r *rollout) rollNodes(verb string, b build, flags ...string) {
	type member struct{ Name, Release string }
	for _, n := range r.nodes {
		n.Program = b.program
		n.Start(slices.Concat(r.flags, flags)...)
		r.waitForNodes()

		want := member{Name: n.Name}
		check(r.t, json.Unmarshal([]byte(n.Run("version", "-o", "json")), &want))
		body, err := testcluster.Get(n.Admin, "/v1/cluster", n.Token)
		check(r.t, err)
		var view struct{ Members []member }
		check(r.t, json.Unmarshal(body, &view))
		if !slices.Contains(view.Members, want) {
			r.t.Fatalf("the members are %v, want %v among them", view.Members, want)
		}
		r.observe(fmt.Sprintf("%s node %s, now %v", verb, n.Name, view.Members))
	}
}

// rollServers replaces the first server of each site, and then the second.
func (r *rollout) rollServers(verb string, b build) {
	for i := range 2 {
		for _, s := range r.sites {
			s.setState(r.t, i, "maint")
			s.servers[i].Kill()
			s.servers[i] = r.startServer(s.application, i, s.servers[i].Address, b)
			s.setState(r.t, i, "ready")
		}
		r.observe(fmt.Sprint(verb, " server ", i+1, " of each site"))
	}
}

// observe waits until each node has served new calls, each server new pages, and each site new logouts, and logs how
// many. It ends the test if a step has failed.
func (r *rollout) observe(phase string) {
	const minCalls, minPages, minLogouts = 100, 50, workers
	type counter struct {
		name    string
		atLeast int
		growth  func() int
	}
	var counters []counter
	watch := func(name string, atLeast int, read func() int) {
		before := read()
		counters = append(counters, counter{name, atLeast, func() int { return read() - before }})
	}
	for _, n := range r.nodes {
		watch(n.Name, minCalls, func() int {
			return int(n.Metric("klatch_http_requests_total", `tenant="default"`, `code="2xx"`))
		})
	}
	for _, s := range r.sites {
		for _, server := range s.servers {
			watch(s.application.Name+"/"+server.Name, minPages, func() int { return s.add("pages of "+server.Name, 0) })
		}
		watch(s.application.Name+"/logouts", minLogouts, func() int { return s.add("logouts", 0) })
	}
	for _, c := range counters {
		testcluster.Eventually(r.t, func() error {
			if got := c.growth(); got < c.atLeast && !r.t.Failed() {
				return fmt.Errorf("%s: %s = %d, want at least %d", phase, c.name, got, c.atLeast)
			}
			return nil
		})
	}
	if r.t.Failed() {
		r.t.Fatalf("failed in the phase %q", phase)
	}
	var report strings.Builder
	for _, c := range counters {
		fmt.Fprintf(&report, " %s=%d", c.name, c.growth())
	}
	r.t.Logf("%s:\n%s", phase, &report)
}

// underLoad lets all groups work during a procedure. Then it checks every session on every server.
func (r *rollout) underLoad(procedure func()) {
	var groups []*group
	for _, s := range r.sites {
		groups = append(groups, s.groups...)
	}
	loadgen.Workload{Clients: len(groups), Pause: 100 * time.Millisecond, Do: func(i, n int) {
		if r.t.Failed() {
			return
		}
		if err := groups[i].step(n); err != nil {
			r.t.Errorf("%s: %v", groups[i].site.application.Name, err)
		}
	}}.While(r.t.Context(), procedure)

	for _, s := range r.sites {
		var loggedIn, loggedOut int
		for _, g := range s.groups {
			for _, c := range g.customers {
				for server := range s.servers {
					check(r.t, g.verify(c, c.at(server)))
				}
			}
			for _, b := range g.loggedOut {
				b.wantLoggedOut()
			}
			loggedIn += len(g.customers)
			loggedOut += len(g.loggedOut)
		}
		r.t.Logf("%s: %d sessions are intact, and %d stay logged out, after %v",
			s.application.Name, loggedIn, loggedOut, s.counts)
	}
}

// setState takes a server out of the load balancer or puts it back, while no request is in flight. An operator drains
// a server too, because no load balancer can repeat a write that a stopping server has dropped.
func (s *rollingSite) setState(t *testing.T, server int, state string) {
	s.draining.Lock()
	defer s.draining.Unlock()
	var commands []string
	for _, backend := range []string{"sticky_nodes", "nonsticky_nodes", "logouts", "fallback"} {
		commands = append(commands, fmt.Sprintf("set server %s/node%d state %s", backend, server+1, state))
	}
	conn, err := testcluster.Dial(t.Context(), "tcp", s.control)
	check(t, err)
	defer conn.Close()
	_, err = fmt.Fprintln(conn, strings.Join(commands, ";"))
	check(t, err)
	if reply, err := io.ReadAll(conn); err != nil || strings.TrimSpace(string(reply)) != "" {
		t.Fatalf("%s: got %q and the error %v, want an empty reply", commands, reply, err)
	}
}

// add adds to a count, and returns the sum.
func (s *rollingSite) add(name string, n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[name] += n
	return s.counts[name]
}
