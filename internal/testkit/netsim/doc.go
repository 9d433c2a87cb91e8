// Package netsim is a simulated network for memberlist. It runs in memory, and tests can cause faults in it.
//
// A [Network] has one [Transport] for each node address. Pass the transport to memberlist, or to the options of the cluster.
// It replaces the real network:
//
//	network := netsim.New(netsim.Options{Seed: 1, Conditions: netsim.Conditions{Delay: time.Millisecond}})
//	defer network.Close()
//	transport, err := network.Transport(netsim.Addr(1))
//
// # Faults
//
// [Conditions] describe the links: how many packets are lost or duplicated, and how long packets take. Packets with
// different delays can overtake each other. A test can also cut links, partition the network, and freeze or crash nodes. If
// a packet is on its way when a cut begins, it does not arrive.
//
// If a packet is lost, the sender gets no error. Streams behave like TCP: lost data is sent again after growing pauses. So a
// stream survives a short cut. In a long cut it reaches its deadline. If no node has the address, a dial is refused.
//
// # Time
//
// The network waits only on channels and timers. So in a testing/synctest bubble it uses the virtual time of the bubble.
// Create and close the network in the same bubble. Close the nodes before the network. memberlist's Shutdown does not wait
// for its goroutines, so sleep for a virtual minute at the end:
//
//	synctest.Test(t, func(t *testing.T) {
//		network := netsim.New(netsim.Options{Seed: seed})
//		... start, act, assert, close the nodes
//		network.Close()
//		time.Sleep(time.Minute)
//	})
//
// # Replay
//
// The same seed gives each packet the same fate. Each direction of a link has its own random generator, made from the seed
// and the two addresses. The generator draws the same number of values for each packet. So the fate of the n-th packet from
// a to b does not depend on other traffic. The seed also decides the order of events that are due at the same time.
//
// The seed does not decide the order in which goroutines run. It also does not decide the random choices of memberlist,
// which uses the global generator of math/rand. Set GODEBUG=randautoseed=0 to get the same values from this generator in
// every run.
package netsim
