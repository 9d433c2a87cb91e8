//go:build e2e && linux

package lifecycle

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// networkFault returns a partition that affects only the packets between nodes.
func networkFault(name string, begin func(s *site, victim *machine, others []*machine)) action {
	return action{name: name, run: partition(begin), betweenNodes: true}
}

// partition returns an action that drops packets for a while. Clients still reach every node.
func partition(begin func(s *site, victim *machine, others []*machine)) func(*site) {
	return func(s *site) {
		victim, others := s.victim()
		key := s.clients.cacheAbsence()
		begin(s, victim, others)
		s.clients.deleteOnceVisible(key, others[0].process, victim.process) // before the victim detects the fault
		s.endure(true)
		s.heal()
	}
}

var someDropped = regexp.MustCompile(`counter packets [1-9]`)

// heal stops dropping packets, once the fault has had an effect.
func (s *site) heal() {
	s.t.Helper()
	s.await("the fault to drop a packet", func() error {
		for _, m := range s.nodes() {
			if someDropped.MatchString(m.net.Command(s.t, "", "nft", "list chain inet faults input")) {
				return nil
			}
		}
		return errors.New("no rule has matched")
	})
	s.stopDropping()
}

func (s *site) stopDropping() {
	for _, m := range s.machines {
		m.net.Command(s.t, "", "nft", "flush chain inet faults input")
	}
}

// isolate drops the packets between victim and others, in both directions.
func (s *site) isolate(victim *machine, others []*machine) {
	s.cut(others, victim)
	s.cut([]*machine{victim}, others...)
}

// cut drops packets in one direction.
func (s *site) cut(senders []*machine, receivers ...*machine) {
	for _, m := range receivers {
		s.drop(m, "ip saddr "+addresses(senders))
	}
}

// drop discards a machine's incoming packets that match an nftables expression.
func (s *site) drop(m *machine, match string) {
	s.logf("%s (%s) drops %s", m, m.ip, match)
	m.net.Command(s.t, "add rule inet faults input "+match+" counter drop", "nft", "-f", "-")
}

// dropEverywhere discards the packets between any two nodes that match an nftables expression.
func (s *site) dropEverywhere(match string) {
	for _, m := range s.nodes() {
		s.drop(m, "ip saddr "+addresses(without(s.nodes(), m))+" "+match)
	}
}

func addresses(machines []*machine) string {
	var ips []string
	for _, m := range machines {
		ips = append(ips, m.ip)
	}
	return "{ " + strings.Join(ips, ", ") + " }"
}

func (s *site) setMTU(bytes int) {
	for _, m := range s.nodes() {
		m.net.Command(s.t, "", "ip", "link", "set", "eth0", "mtu", strconv.Itoa(bytes))
	}
}
