// Package netsim is an in-memory network simulator for memberlist, with fault injection.
//
// A [Network] has one [Transport] per node address. Pass it to memberlist, or in the cluster's options, in place of the
// real network:
//
//	network := netsim.New(netsim.Options{Seed: 1, Conditions: netsim.Conditions{Delay: time.Millisecond}})
//	defer network.Close()
//	transport, err := network.Transport(netsim.Addr(1))
//
// # Faults
//
// [Conditions] set the links' loss, duplication and latency; jitter reorders packets. A test can also cut links,
// partition the network, and freeze or crash nodes. Packets in flight on a cut link are lost.
//
// Packet loss is silent. Streams behave like TCP and retransmit with exponential backoff, so they survive a short cut
// and time out in a long one. Dialing an address with no listener is refused.
//
// # Time
//
// The network blocks only on channels and timers, so it runs on virtual time in a testing/synctest bubble. Create and
// close it in the same bubble, and close the nodes first. memberlist's Shutdown does not wait for its goroutines, so
// sleep for a virtual minute at the end:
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
// The seed determines the fate of every packet. Each direction of a link has its own generator, derived from the seed
// and the two addresses, and draws a fixed number of values per packet, so the fate of the nth packet from a to b is
// independent of other traffic. The seed also orders simultaneous events.
//
// It does not control goroutine scheduling, or memberlist's use of the global math/rand generator. Set
// GODEBUG=randautoseed=0 to make the latter repeatable.
package netsim
