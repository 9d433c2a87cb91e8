package node_test

import (
	"time"

	"klatch/internal/node"
	"klatch/internal/testkit/netsim"
)

// fault disturbs the first of the shuffled nodes, or the first few, for about the duration d.
type fault func(s *simulation, nodes []*machine, d time.Duration)

// commonFaults are the faults under which all guarantees hold. A change to the list changes the run of every seed.
var commonFaults = []fault{
	cutLink, partitionNodes, unplugNode, killNode, restartNode, delayStore, loseStoreReplies, cutStore, changeNetwork,
}

func cutLink(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("cut %s -> %s for %s", nodes[0].name, nodes[1].name, d)
	s.network.Cut(nodes[0].addr, nodes[1].addr)
	time.Sleep(d)
	s.network.Heal()
}

func partitionNodes(s *simulation, nodes []*machine, d time.Duration) {
	half := 1 + s.random.IntN(len(nodes)-1)
	s.logf("partition of %d from %d for %s", half, len(nodes)-half, d)
	s.network.Partition(addrs(nodes[:half]...), addrs(nodes[half:]...))
	time.Sleep(d)
	s.network.Heal()
}

func unplugNode(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("%s is unreachable for %s", nodes[0].name, d)
	s.network.Freeze(nodes[0].addr)
	time.Sleep(d)
	s.network.Thaw(nodes[0].addr)
}

func killNode(s *simulation, nodes []*machine, _ time.Duration) {
	downtime := upTo(s.random, 3*time.Second)
	skew := upTo(s.random, 2*node.MaxClockError) - node.MaxClockError
	s.logf("%s is killed, back after %s with its clock %s off", nodes[0].name, downtime, skew)
	nodes[0].crash()
	time.Sleep(downtime)
	nodes[0].clock = skew
	nodes[0].start()
}

func restartNode(s *simulation, nodes []*machine, _ time.Duration) {
	s.logf("%s leaves and comes back", nodes[0].name)
	nodes[0].leave()
	nodes[0].start()
}

func delayStore(s *simulation, nodes []*machine, d time.Duration) {
	latency := upTo(s.random, 500*time.Millisecond)
	s.logf("the store is up to %s away from %s and %s, for %s", latency, nodes[0].name, nodes[1].name, d)
	for _, n := range nodes[:2] {
		n.faults.set(latency, 0, false)
		defer n.faults.set(0, 0, false)
	}
	time.Sleep(d)
}

func loseStoreReplies(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("replies to writes of %s are lost for %s", nodes[0].name, d)
	nodes[0].faults.set(5*time.Millisecond, 0.3, false)
	time.Sleep(d)
	nodes[0].faults.set(0, 0, false)
}

func cutStore(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("%s does not reach the store for %s", nodes[0].name, d)
	nodes[0].faults.set(0, 0, true)
	time.Sleep(d)
	nodes[0].faults.set(0, 0, false)
}

func changeNetwork(s *simulation, _ []*machine, d time.Duration) {
	conditions := someConditions(s.random)
	s.logf("the network becomes %+v", conditions)
	s.network.SetConditions(conditions)
	time.Sleep(d)
}

// jumpClock sets one clock ahead or back, by seconds or by more than any timeout. Nothing may end early for that. What
// is written meanwhile may end late, because its deadline counts from the faster clock.
func jumpClock(s *simulation, nodes []*machine, d time.Duration) {
	n, right := nodes[0], nodes[0].clock
	jump := pick(s.random, 10*time.Second, 2*time.Hour, 48*time.Hour) * pick[time.Duration](s.random, 1, -1)
	s.clockError.Store(int64(jump.Abs()))
	defer s.clockError.Store(0)
	if jump > 0 && s.random.IntN(2) == 0 {
		s.logf("the clock of %s jumps by %s, for %s", n.name, jump, d)
		n.running().jumped.Add(int64(jump))
	} else {
		s.logf("%s reboots with its clock %s off, for %s", n.name, jump, d)
		n.reboot(right + jump)
	}
	time.Sleep(d)
	n.reboot(right)
	time.Sleep(lag) // until the peers have compared clocks again
}

// pauseNode approximates SIGSTOP: the node is unreachable, and receives the store's replies only afterwards.
func pauseNode(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("%s is paused", nodes[0].name)
	nodes[0].faults.pause(d)
	unplugNode(s, nodes, d)
}

// replaceNode starts a new incarnation while the old one, which its peers no longer reach, still serves its clients.
func replaceNode(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("%s is replaced, but keeps running for %s", nodes[0].name, d)
	old := nodes[0].take()
	s.network.Crash(nodes[0].addr)
	nodes[0].start()
	time.Sleep(d)
	s.discard(old)
}

// startNamesake starts another node with the name of a running one. If it is partitioned at that moment, or has gossip
// turned off, the start succeeds, and one of the two must stop later.
func startNamesake(s *simulation, nodes []*machine, d time.Duration) {
	namesake := &machine{rig: s.rig, name: nodes[0].name, addr: netsim.Addr(len(nodes) + 1)}
	how := pick(s.random, "connected", "partitioned", "without gossip")
	namesake.noGossip = how == "without gossip"
	if how == "partitioned" {
		s.network.Partition(addrs(namesake))
	}
	err := namesake.tryStart()
	s.logf("a second %s starts %s, with the error %v", namesake.name, how, err)
	if isNameTaken(err) {
		return
	}
	noError(s.t, err)
	defer namesake.leave()
	time.Sleep(d)
	s.network.Heal()
	s.await(30*time.Second, "one of the namesakes stops", func() bool {
		return namesake.running().public.Err() != nil || nodes[0].running().public.Err() != nil
	})
}
