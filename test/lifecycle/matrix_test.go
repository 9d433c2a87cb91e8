//go:build e2e && linux

package lifecycle

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/admin"
)

// reportBound is how long klatch status may take to name the cause of a fault.
const reportBound = 2 * longFault

// originAddress is where each machine reaches its site's origin.
const originAddress = "127.0.0.1:3000"

// TestMatrix checks that the trouble of one peer or link stays its own. Seeds 0 to 15 are all combinations of a store,
// its distance and a load, and each draws from peerFaults. The embedded store has no distance; instead, the victim is
// its leader or a follower.
func TestMatrix(t *testing.T) {
	profile{
		name:   "matrix",
		stores: []storeKind{onPostgres, onEtcd, onCouchbase, onCluster},
		adapt: func(p profile, s *site) profile {
			visitors := &crowd{site: s, size: []int{1000, 50}[s.seed/8%2]}
			hard := s.seed/4%2 == 0
			if hard && s.kind != onCluster {
				s.storeDelay = 5 * time.Millisecond
			}
			p.workloads = []workload{boundedCounters, visitors.start}
			for _, f := range peerFaults {
				run := func(*site) { visitors.undergo(f, hard) }
				p.actions = append(p.actions, action{name: f.name, stores: f.stores, run: run})
			}
			return p
		},
		boot: func(s *site) {
			s.realSizes = true
			s.flags = append(s.flags, "--proxy=0.0.0.0"+proxyPort, "--origin=http://"+originAddress)
			s.boot()
			s.connectOrigin()
			s.awaitHealthy()
		},
	}.run(t)
}

// peerFault is something that is wrong with one node or its links. The other nodes count as healthy.
type peerFault struct {
	name     string
	stores   storeKind // 0 means all
	harmless bool      // the victim counts as healthy too
	follower bool      // the victim is never the leader of the embedded store
	causes   []string  // status must list one of these problems, if there are any
	effects  []string  // it may also list these, but no others
	inject   injection
}

// injection begins a fault, and returns the function that ends it.
type injection func(s *site, victim *machine, others []*machine) (repair func())

var (
	// unreachable are the problems that point to a crash or to the network.
	unreachable = []string{"failed", "peer-unreachable", "unreachable"}
	// absent are the problems that describe a node that does not respond.
	absent = []string{"failed", "silent", "peer-unreachable", "unreachable", "member-away"}
	// storeless are the problems of a node that cannot use the store.
	storeless = []string{"isolated", "store-degraded", "store-down", "store-read-only", "store-partial", "no-quorum"}
	// aboutPeers are the only problems that a healthy node may have.
	aboutPeers = []string{"peer-unreachable", "peer-unregistered", "member-away", "udp-blocked"}
)

var peerFaults = []peerFault{
	{name: "killed", causes: []string{"failed"}, effects: absent,
		inject: func(s *site, victim *machine, _ []*machine) func() {
			s.kill(victim)
			return func() { s.start(victim) }
		}},
	{name: "paused", causes: unreachable, effects: absent,
		inject: func(s *site, victim *machine, _ []*machine) func() { return s.pause(victim) }},
	{name: "partitioned", causes: unreachable, effects: absent, inject: dropping((*site).isolate)},
	{name: "receives nothing", causes: unreachable, effects: absent,
		inject: dropping(func(s *site, victim *machine, others []*machine) { s.cut(others, victim) })},
	{name: "sends nothing", causes: unreachable, effects: absent,
		inject: dropping(func(s *site, victim *machine, others []*machine) { s.cut([]*machine{victim}, others...) })},
	{name: "one link down", causes: unreachable, effects: absent,
		inject: dropping(func(s *site, victim *machine, others []*machine) { s.isolate(victim, others[:1]) })},
	{name: "UDP blocked", harmless: true, causes: []string{"udp-blocked"}, inject: filtering("meta l4proto udp")},
	{name: "TCP blocked", causes: unreachable, effects: absent, inject: filtering("meta l4proto tcp")},
	// A lossy leader fails writes on all nodes until it is replaced (docs/operations/stores.md).
	{name: "lossy", follower: true, effects: slices.Concat(absent, []string{"udp-blocked"}),
		inject: filtering("numgen random mod 100 < 20")},
	{name: "lost its store", stores: ^onCluster, causes: []string{"isolated", "store-degraded"}, effects: storeless,
		inject: dropping(func(s *site, victim *machine, _ []*machine) { s.drop(victim, "tcp dport "+s.storePorts()) })},
	{name: "short of CPU", causes: []string{"cpu-low"}, effects: []string{"silent"}, inject: (*site).starve},
	{name: "stranger on another store", harmless: true, causes: []string{"other-store"},
		effects: []string{"peer-unregistered"},
		inject:  stranger(func(_, own *site) database { return startDatabase(own) })},
	{name: "stranger on a copy of the store", stores: onPostgres, harmless: true,
		causes: []string{"peer-unregistered", "other-store"},
		inject: stranger(func(s, own *site) database { return s.database.(*postgres).copyFor(own) })},
}

// undergo injects a fault and repairs it, while the visitors use the healthy nodes.
func (c *crowd) undergo(f peerFault, onLeader bool) {
	s := c.site
	nodes := shuffled(s, s.nodes())
	if s.kind == onCluster {
		nodes = s.awaitTolerance()
	}
	victim := nodes[1]
	if onLeader && !f.follower {
		victim = nodes[0]
	}
	others := without(nodes, victim)
	s.logf("the victim is %s of %v", victim, nodes)
	healthy := others
	if f.harmless {
		healthy = s.nodes()
	}
	c.direct(healthy)
	s.sleep(time.Second)
	cached, err := logIn(victim.process)
	s.check(err)
	s.clients.everyNode(func(p *process) { c.note("requests", readSession(p, cached)) })

	repair := f.inject(s, victim, others)
	c.note("requests", logOut(others[0].process, cached))
	var checks sync.WaitGroup
	checks.Go(func() { c.watchStatus(f, healthy) })
	time.Sleep(stalenessBound)
	s.clients.everyNode(func(p *process) { c.note("staleness bound", checkLoggedOut(p, cached)) })
	checks.Wait()

	repair()
	s.awaitHealthy()
	c.direct(nil)
	c.report(f.name)
}

// watchStatus polls what klatch status shows on the first healthy node, until that has named the fault's cause and the
// nodes have had time to react.
func (c *crowd) watchStatus(f peerFault, healthy []*machine) {
	allowed := slices.Concat(f.causes, f.effects)
	if c.site.kind == onCluster && slices.Contains(allowed, "member-away") { // its peers are its store
		allowed = append(allowed, storeless...)
	}
	var seen []string
	named := len(f.causes) == 0
	for began := time.Now(); !named || time.Since(began) < longFault; time.Sleep(probeInterval) {
		var verdict admin.Verdict
		got, err := healthy[0].process.call(requestTimeout, http.MethodGet, adminPort+"/v1/overview", "")
		if err == nil {
			err = json.Unmarshal(got.body, &verdict)
		}
		for _, problem := range verdict.Problems {
			if !slices.Contains(seen, problem.Name) {
				seen = append(seen, problem.Name)
				c.site.logf("status: %s: %s", problem.Name, problem)
			}
			named = named || slices.Contains(f.causes, problem.Name)
			listed := func(m *machine) bool { return slices.Contains(problem.Nodes, m.name) }
			blamed := slices.ContainsFunc(healthy, listed)
			if !slices.Contains(allowed, problem.Name) || blamed && !slices.Contains(aboutPeers, problem.Name) {
				err = fmt.Errorf("wrong cause %s: %s", problem.Name, problem)
			}
		}
		c.note("status", err)
		if !named && time.Since(began) > reportBound {
			c.note("cause", fmt.Errorf("status = %q, want one of %v", verdict.Sentence, f.causes))
			return
		}
	}
}

// dropping returns the injection of a network fault.
func dropping(begin func(*site, *machine, []*machine)) injection {
	return func(s *site, victim *machine, others []*machine) func() {
		begin(s, victim, others)
		return s.heal
	}
}

// filtering drops the packets between the victim and its peers that match an nftables expression.
func filtering(match string) injection {
	return dropping(func(s *site, victim *machine, others []*machine) {
		s.drop(victim, "ip saddr "+addresses(others)+" "+match)
		for _, m := range others {
			s.drop(m, "ip saddr "+victim.ip+" "+match)
		}
	})
}

// starve lets a node run for a small part of each period, as a container's CPU limit does, and overloads it.
func (s *site) starve(victim *machine, _ []*machine) (repair func()) {
	const (
		period            = 100 * time.Millisecond
		quota             = 10 * time.Millisecond
		requestsPerPeriod = 100
		maxInFlight       = 3000
	)
	p := victim.process
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	s.logf("throttle and overload %s", victim)
	p.pauses.Add(1) // the time bounds do not apply to it
	running.Go(func() {
		var flood errgroup.Group
		flood.SetLimit(maxInFlight)
		for ctx.Err() == nil {
			p.Pause()
			for range requestsPerPeriod {
				flood.TryGo(func() error { return p.send(http.MethodPost, appPort+"/app", "") })
			}
			time.Sleep(period - quota)
			p.Resume()
			time.Sleep(quota)
		}
		_ = flood.Wait() // the node may refuse
	})
	return func() {
		cancel()
		running.Wait()
		p.pauses.Add(1)
	}
}

// stranger starts a node of another site, such as staging, that has this site's secret and joins it. This site must
// not serve the stranger's pages.
func stranger(open func(s, own *site) database) injection {
	return func(s *site, contact *machine, _ []*machine) func() {
		own := &site{
			t: s.t, kind: s.kind, dir: s.dir, bridge: s.bridge, secret: s.secret, realSizes: true, hosts: s.hosts,
			flags: slices.Clone(s.flags),
		}
		s.hosts++
		own.database = open(s, own)
		m := own.firstMachine()
		own.connectOrigin().edition.Store(1)
		if s.kind == onCluster { // without data of its own, it would join this site's store
			own.start(m)
			own.awaitReady(m)
			own.stop(m)
		}
		own.flags = append(own.flags, "--join="+contact.ip+gossipPort)
		own.start(m)
		s.await(m.name+" to join", func() error { return contact.process.shows("/v1/cluster", m.ip+gossipPort) })
		for i := range 30 {
			page := fmt.Sprint(proxyPort, "/front?", m.name, "=", i)
			_, _ = m.process.call(probeTimeout, http.MethodGet, page, "", "Host", "shop.test") // it may refuse
			got, err := contact.process.call(requestTimeout, http.MethodGet, page, "", "Host", "shop.test")
			if err != nil || string(got.body) != "0" {
				s.violation("page on %s = %s, %v, want its own 0, not the 1 of %s", contact, got, err, m)
			}
			s.sleep(100 * time.Millisecond)
		}
		return func() { own.stop(m) }
	}
}

// connectOrigin starts an origin that the site's machines reach at originAddress.
func (s *site) connectOrigin() *origin {
	o := startOrigin(s.t)
	for _, m := range s.machines {
		relay(s, m, originAddress, func() (net.Conn, error) { return net.Dial("unix", o.socket) })
	}
	return o
}
