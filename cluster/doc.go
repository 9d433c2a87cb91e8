// Package cluster connects klatch nodes. It provides membership, a bus for notifications such as cache invalidations,
// typed RPC and best-effort streams, all encrypted and all on one port.
//
// The Go API of this package may change in any release.
//
// The store is the source of truth. Nothing in this package is needed for a write to be correct: a lost, late,
// duplicated or reordered message costs a store read or a bounded stale read. The package answers one question for the
// caches above it, [Cluster.InSync]: may a cached record be served without checking the store?
//
// # Usage
//
//	socket, err := cluster.Listen("10.0.0.1:7946", "", seeds, logger)
//	...
//	defer socket.Close()
//	c, err := cluster.New(cluster.Options{
//		Name: "n1", Incarnation: rand.Uint64() | 1, Socket: socket, Keys: keys, Seeds: seeds,
//	})
//	... // build the services on c, and register their RPC handlers with mux
//	err = c.Start(cluster.Services{Handler: handler, Mux: mux})
//	...
//	defer c.Leave(ctx)
//
// The caller has four duties:
//
//  1. Call [Cluster.Publish] only after the store has committed the write.
//  2. Implement [Handler]: apply notifications idempotently, and when the staleness barrier is raised, revalidate all
//     older cache entries before their next use.
//  3. Register this node in the store, and pass all registered nodes to [Cluster.SetRegisteredNodes] every second.
//  4. Check [Cluster.InSync] before serving from the cache.
//
// # Membership
//
// memberlist (SWIM: Das, Gupta and Motivala, 2002) discovers members and detects failures. Each start of a node is an
// incarnation with a random number, and memberlist sees it as a new member. So a restarted node joins at once, at any
// address, and its messages cannot be confused with those of its predecessor. A [proto.Sender] names one incarnation.
//
// A node starts as a cluster of one, and keeps trying to join its seeds and any failed members. memberlist alone would
// never heal a network partition that lasts longer than 30 seconds.
//
// SWIM takes up to 14 seconds to declare a member dead, so two faster detectors run beside it. The kernel closes a
// peer's bus connection when its process exits. And a peer that ignores heartbeats for four seconds counts as failed. A
// false positive costs only store reads.
//
// # The bus
//
// Each node keeps a TCP connection to each peer, on which it sends notifications, heartbeats and RPCs as frames. It
// needs only the gossip keys, so it works without the store. memberlist's datagrams are copied onto it, so nothing
// depends on UDP; [Cluster.UDPBlocked] reports where that is blocked.
//
// Publish queues notifications. One goroutine packs them into batches and sends each batch to every live peer, without
// waiting for a gossip round or a slow peer. The first notification after a pause goes out at once; under load,
// notifications that are not urgent wait up to 20 ms to share a batch.
//
// A writer calls [Cluster.Flush] before it responds, so that its invalidation is ahead of the client's next request.
// The writers of one group commit share a batch. These frames are wasted if no peer caches the records, as with
// sticky load balancing, so Flush has a low rate limit until a peer calls [Cluster.Expedite], which sets a flag in its
// heartbeats. On that peer, [Cluster.CatchUp] keeps a request from overtaking an invalidation that has arrived.
//
// TCP repairs lost packets. A batch is lost only if a connection breaks or a queue overflows. To detect that, each
// sender numbers its batches consecutively, and heartbeats carry the last number:
//
//	A                              B
//	|-- Batch 7 ------------------>|  applied
//	|-- Batch 8 --------x          |  the connection breaks, and A dials again
//	|-- Heartbeat, Last: 8 ------->|  8 is missing: raise the staleness barrier
//
// A sender that drops notifications, because its queue is full or it has no peer yet, skips a number. If a connection
// stalls for over a second, the number also travels as a datagram.
//
// # Relaying
//
// If only the link between A and B is broken, memberlist keeps both alive by probing through C. The staleness bound
// still holds, but B would get no event from A, and would not learn that a session has ended or a lock is free. So A
// keeps its recent batches, and hands the notifications that B has not acknowledged within 1.2 seconds to memberlist's
// broadcast queue. Once A suspects B, it does so without waiting.
//
//	A                              C                              B
//	|-- Batch 7 -------------------|----------------x             |
//	|-- Relay for B, by gossip --->|-- the same, over TCP ------->|  applied as coming from A
//
// A member that cannot reach B either gossips the [proto.Relay] in turn, once. The message expires after two seconds in
// any one queue, or after four queues. Relaying for a crashed peer ends when memberlist declares it dead.
//
// Gossip carries only a few kilobytes per second. What does not fit is dropped. Ends of sessions and lock messages go
// first, and A also sends them to one other member over TCP. A relayed message proves nothing: it has no batch number,
// is not acknowledged, and plays no part in the next two sections. B stays out of sync, and finds the gap when the link
// heals.
//
// # The staleness barrier
//
// A receiver that may have missed notifications for good raises the staleness barrier. This happens on first contact
// with a sender, at a gap in its numbers, when the inbox overflows, and when a member fails. A new
// node that has published nothing yet raises none on the established ones, so their caches stay warm.
//
// One barrier covers everything that is missing at that moment, from all senders. A notification is published only
// after its write has committed, so any store read that begins after the barrier sees the write.
//
// # Bounded staleness
//
// Silence proves nothing: a partitioned peer may be writing. So a node needs positive evidence from each peer, and gets
// it without comparing clocks:
//
//  1. At its local time t, A sends a heartbeat to B.
//  2. B's next heartbeat echoes it, and carries B's last batch number n. B sent it after t.
//  3. If A has all of B's batches up to n, it has everything that B published before t. If not, it raises the barrier.
//
// A is in sync while this t is less than [MaxLag] old for every peer. Otherwise its reads go to the store. A cached
// read is therefore never staler than MaxLag, whatever the network does.
//
// "Every peer" must include nodes that gossip has not found, because they can write too. Each node therefore keeps a
// node record (its registration) in the store, and the caller passes the live records to [Cluster.SetRegisteredNodes].
// A registered node that is unreachable keeps this one out of sync until it responds or its record expires. If the
// records cannot be read, the node stays in sync only while its peers confirm that the store is down for them too; see
// [Cluster.StoreDown].
//
// [Cluster.Confirm] is a synchronous Publish, for writes such as a logout that should take effect everywhere before
// they are acknowledged. It waits up to a second for each peer's acknowledgement and names the peers that sent none.
// These stop serving the old record within MaxLag.
//
// [Cluster.Settle] goes further, and waits until those peers have stopped. An echo is in effect a read lease (Gray and
// Cheriton, 1989): it lets A use its cache until t + MaxLag, and B knows that t is before A's heartbeat arrived. So if
// A does not acknowledge B's write, B stops echoing A's heartbeats, and waits until A's last lease has run out. B's
// later writes need not wait: A gets no new lease until it has acknowledged, and the heartbeat that carries the lease
// also reveals which batches A has missed.
//
// # RPC
//
// A service declares each [Method] once, registers a handler with [Handle], and uses [Call] or [CallAll]:
//
//	var sizeMethod = cluster.Method[string, int]{Name: "files.size"}
//
//	cluster.Handle(mux, sizeMethod, func(ctx context.Context, name string) (int, error) { ... })
//	size, err := cluster.Call(ctx, c, "n2", sizeMethod, "a.txt")
//
// A request is sent once, and the call fails if the connection breaks. Requests and large replies wait until the
// connection is idle, so they yield to notifications.
//
// A handler that has to wait, for example for a database, calls [Detach]. The caller then knows that the peer is
// working on the request, and polls once a second in case the peer fails:
//
//	A                              B
//	|-- Request ------------------>|  the handler calls Detach
//	|<------------ Reply, pending -|  within the method's AckTimeout
//	|-- Request, same ID --------->|  not served again
//	|<------------ Reply, pending -|
//	|<-------------- Reply, final -|
//
// Together with [Owner], which assigns each key to a member, this lets a cluster load a missing value once.
//
// The calls of a [MethodSpec.Private] method bypass the bus. They share one more connection to each peer, which is
// opened on demand, and is as secure as a stream.
//
// # Streams
//
// [Cluster.Send] is for payloads that are too large for the bus, and whose loss does no harm. Each node keeps a second
// connection, a stream, to every peer, if both have [Services.Channels]. Streams share nothing with the bus, so they
// cannot delay it or raise a staleness barrier. All of a node's streams read from one queue of at most 4 MiB, and each
// writes whatever has queued up as one frame, and then pauses for 10 ms unless more is waiting. A peer that falls
// behind loses the oldest payloads. Nothing is sent twice.
//
// [Cluster.Broadcast] shares the connections, but has a second queue of the same size, which takes turns with the
// first. It does not pause between frames, and it slows down the caller before it drops anything. The receiver
// learns of a possible loss through [Services.MessagesLost].
//
// A payload can carry a time, such as the start of a store write. The receiver needs it on its own clock, and must
// never get a later one. So it sends ticks, and the sender names the last tick that it had received before that time:
//
//	A                              B
//	|<--------------------- Tick 7 |  sent at t, by B's clock
//	|  the write begins            |
//	|<--------------------- Tick 8 |
//	|-- Payload, tick 7 ---------->|  the write began after t
//
// The bound follows from causality alone. No duration is measured, so it holds whatever the clocks' offsets and rates,
// and however long either node is paused or the payload is delayed.
//
// # Security
//
// All traffic is encrypted and authenticated with AES-GCM under shared keys, which [Cluster.SetKeys] rotates. Any node
// with a key is a full member. There is no plaintext mode.
//
// Streams do not rely on these keys. They use mutual TLS 1.3 with a key pair that each incarnation generates and keeps
// in memory. The caller publishes [Cluster.PublicKey], and looks up those of the peers in [Services.PeerKey]. Both ends
// must also have the same store ID; see [Cluster.SetStore]. With a gossip key and all public keys, one can break or
// delay a stream, but cannot read, forge or replay a payload or a tick.
package cluster
