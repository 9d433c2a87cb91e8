//go:build e2e && linux

package lifecycle

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"klatch/internal/testkit/netns"
)

const (
	// silenceBound is how long silent connections may fail requests (docs/reference/guarantees.md).
	silenceBound = 15 * time.Second
	// steadyTime is how long a node must work to count as recovered. Only some of its connections may be replaced.
	steadyTime = 5 * time.Second
)

// silenceConnections drops all packets of the connections that the victims have to other nodes and to the database, as
// a firewall does that has lost its state. New connections work, so all nodes must recover while the fault lasts.
func (s *site) silenceConnections(victims ...*machine) {
	s.logf("the connections of %v die", victims)
	var flows []string
	for _, m := range victims {
		flows = append(flows, s.flowsOf(m)...)
	}
	rule := "add rule inet faults input ip saddr . tcp sport . ip daddr . tcp dport { " +
		strings.Join(flows, ", ") + " } counter drop"
	for _, m := range s.nodes() {
		m.net.Command(s.t, rule, "nft", "-f", "-")
	}
	began := time.Now()
	for _, p := range s.processes() {
		var took time.Duration
		s.await(p.name+" to replace its connections", func() error {
			since, _ := p.writesSince(began)
			took = max(took, since.Sub(began))
			if err := p.shows("/metrics", "\nklatch_bus_in_sync 1\n"); err != nil {
				took = time.Since(began)
				return err
			}
			if _, ok := p.writesSince(began.Add(took + steadyTime)); !ok {
				return fmt.Errorf("its writes have not succeeded for %s", steadyTime)
			}
			return nil
		})
		s.logf("%s recovered after %s", p.name, took.Round(100*time.Millisecond))
		if took > silenceBound {
			s.violation("%s recovered after %s, want at most %s", p.name, took.Round(time.Second), silenceBound)
		}
	}
	s.settle()
	s.awaitTolerance()
	s.heal()
}

// flowsOf returns both directions of a machine's TCP connections as elements of an nftables set. It omits those of the
// test's clients.
func (s *site) flowsOf(m *machine) (flows []string) {
	flow := func(from, to netip.AddrPort) string {
		return fmt.Sprintf("%s . %d . %s . %d", from.Addr().Unmap(), from.Port(), to.Addr().Unmap(), to.Port())
	}
	for line := range strings.Lines(m.net.Command(s.t, "", "ss", "-Htn", "state", "established")) {
		fields := strings.Fields(line) // two queue lengths, and two addresses
		local, err := netip.ParseAddrPort(fields[2])
		s.check(err)
		remote, err := netip.ParseAddrPort(fields[3])
		s.check(err)
		if remote.Addr().Unmap().String() != s.bridge.Address(netns.BridgeHost) {
			flows = append(flows, flow(local, remote), flow(remote, local))
		}
	}
	return flows
}

// silentConnections is a script in which all connections die, and then those that have replaced them. The application
// is never a member of the embedded store.
func (s *site) silentConnections() {
	s.boot()
	if s.kind == onCluster {
		s.start(s.newMachine(true))
	}
	s.awaitTolerance()
	s.awaitHealthy()
	s.clients.start(boundedCounters)
	for range 2 {
		s.sleep(time.Second)
		s.perform(action{name: "all connections die", run: func(s *site) { s.silenceConnections(s.nodes()...) }})
	}
	s.clients.finish()
}
