package node

import (
	"klatch/cluster"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/metrics"
	"klatch/store"
)

// WriteMetrics writes the metrics of all node components.
func (n *Node) WriteMetrics(out metrics.Writer) {
	ready, _ := n.Ready()
	out.Gauge("klatch_ready", "Whether the node is ready, as /readyz reports it: 1 or 0.", oneIf(ready))
	for _, kind := range n.problems.Kinds() {
		out.Gauge("klatch_problem",
			"Whether the problem is active: 1 or 0. See /readyz for the remedy.",
			oneIf(n.problems.Has(kind)), "problem", kind.Name)
	}
	for setting, refused := range n.files.Refused() {
		out.Gauge("klatch_files_refused",
			"Whether the current contents of a setting's files were rejected: 1 or 0. See the log.",
			oneIf(refused), "setting", setting)
	}
	out.Gauge("klatch_tenants", "Tenants known to this node, excluding the default tenant.",
		float64(n.tenants.Len()))
	writeStoreMetrics(n, out)
	writeUsage(n.records.Quotas.Tenants(), out)
	near := n.records.Stats()
	near.ReplicasDropped += n.unusableReplicas.Load()
	writeCacheMetrics(near, n.purges.Stats(), out)
	n.caches.WriteMetrics(out)
	n.appCaches.WriteMetrics(out)
	writeSessionMetrics(n.sessions.Stats(), out)
	writeClusterMetrics(n.cluster, out)
	writeTraffic(n.tenants.traffic, out)
}

func writeStoreMetrics(n *Node, out metrics.Writer) {
	for _, c := range n.storage.observed.Counts() {
		out.Counter("klatch_store_operations_total",
			"Store operations by record kind, verb and outcome. get_many counts each key.",
			c.N, "kind", c.Kind, "verb", c.Verb, "outcome", c.Outcome)
	}
	for verb, times := range n.storage.observed.Times() {
		out.Histogram("klatch_store_operation_duration_seconds",
			"Latency of operations that reached the store.",
			times, "verb", verb)
	}
	for kind, count := range n.storage.data.Counts() {
		out.Counter("klatch_store_corrupt_total",
			"Operations that encountered a corrupt record, by record kind.",
			count, "kind", kind.String())
	}
	out.Counter("klatch_store_rollbacks_total",
		"Detected store rollbacks, in which acknowledged writes were lost.",
		n.rollbacks.count.Load())
	out.Gauge("klatch_store_up", "Whether the store is available: 1 or 0.", oneIf(!n.storage.observed.Down()))
	if space := n.storeDisk.space.Load(); space != nil {
		out.Gauge("klatch_store_disk_free_bytes", "Free space on the store's disk.", float64(space.Free))
	}
	if own, ok := n.storage.driver.(store.Peered); ok {
		if now, here := own.Measure(); here {
			const name = "klatch_store_bytes"
			const help = "Size of this node's embedded store: the whole file, and the part in use."
			out.Gauge(name, help, float64(now.FileBytes), "part", "file")
			out.Gauge(name, help, float64(now.UsedBytes), "part", "used")
			out.Gauge("klatch_store_index_bytes",
				"Estimated memory of the embedded store's key index, which the near cache yields.",
				float64(now.IndexBytes))
			out.Gauge("klatch_store_leader",
				"Whether this node is the embedded store's leader: 1 or 0.",
				oneIf(now.Leads))
			out.Gauge("klatch_store_voters",
				"Voting members of the embedded store. Writes need a majority.",
				float64(now.Voters))
		}
	}
}

func writeCacheMetrics(near record.Stats, purges purge.Stats, out metrics.Writer) {
	out.Counters("klatch_near_reads_total",
		"Near-cache reads by result: hit, miss, or joined (shared an in-flight store read).",
		"result", metrics.Counts{"hit": near.Hits, "miss": near.Misses - near.Joins, "joined": near.Joins})
	out.Counter("klatch_near_revalidated_total", "Records read in the background, ahead of requests.", near.Revalidated)
	out.Counters("klatch_near_replicas_total",
		"Replicas withheld because the peers use too few; and those from peers that were accepted, "+
			"refused as possibly stale, or used by a request.",
		"event", metrics.Counts{
			"withheld": near.ReplicasWithheld, "accepted": near.ReplicasAccepted,
			"refused": near.ReplicasDropped, "used": near.ReplicasUsed,
		})
	out.Gauge("klatch_near_bytes", "Memory used by the near cache.", float64(near.Bytes))
	out.Gauge("klatch_near_entries", "Entries in the near cache.", float64(near.Entries))

	out.Counters("klatch_purges_total",
		"Purges issued here, applied from peers, or compacted.",
		"event", metrics.Counts{
			"issued": purges.Purged, "applied": purges.Applied, "compacted": purges.Compactions,
		})
}

func writeSessionMetrics(s sessiondb.Stats, out metrics.Writer) {
	out.Gauge("klatch_sessions_alive",
		"Live sessions, each counted by the node that last wrote it. "+
			"A restarted node rediscovers them as they are used.",
		float64(s.Alive))
	out.Counter("klatch_sessions_created_total", "Sessions created by this node.", s.Created)
	out.Counter("klatch_sessions_evicted_total",
		"Sessions that this node has ended because their user had more than session.per-user.",
		s.Evicted)
	out.Counter("klatch_sessions_corrupt_total",
		"Reads of session or user records that could not be decoded.",
		s.Corrupt)
	out.Counters("klatch_session_conflicts_total",
		"Saves in conflict with another request: they have overwritten its changes, or were dropped or refused.",
		"outcome", metrics.Counts{"overwritten": s.Overwritten, "dropped": s.Dropped, "refused": s.Refused})

	out.Counters("klatch_locks_total",
		"Session lock events: taken in the store, waited for (held by another node or a client), "+
			"refused after waiting, or lost before the request finished.",
		"event", metrics.Counts{
			"taken": s.LeasesTaken, "waited": s.LeaseWaits, "refused": s.LeasesRefused, "lost": s.LeasesLost,
		})
	out.Gauge("klatch_lock_queue_length",
		"Requests waiting for a session lock that another local request holds.",
		float64(s.Waiting))
	const name = "klatch_lock_wait_duration_seconds"
	const help = "Time spent waiting for a session lock, by holder: a local request, or another node or client."
	out.Histogram(name, help, s.WaitedInQueue, "holder", "request")
	out.Histogram(name, help, s.WaitedForLease, "holder", "other")
	const turns = "klatch_turn_wait_duration_seconds"
	const turnsHelp = "Time spent waiting for a session's turn, by result: it was granted, or the action gave up."
	out.Histogram(turns, turnsHelp, s.WaitedForTurn, "result", "granted")
	out.Histogram(turns, turnsHelp, s.WaitedInVain, "result", "gave-up")
}

func writeClusterMetrics(c *cluster.Cluster, out metrics.Writer) {
	states := map[string]float64{}
	for _, m := range c.Members() {
		states[m.StateName()]++
	}
	for state, count := range states {
		out.Gauge("klatch_cluster_members", "Cluster members by state.", count, "state", state)
	}
	if ahead, clocks := c.Clock(); clocks > 2 {
		out.Gauge("klatch_clock_ahead_seconds",
			"Offset of this node's clock from the cluster median. Reported with two or more peers.",
			ahead.Seconds())
	}

	bus := c.Stats()
	out.Counters("klatch_bus_notifications_total",
		"Notifications, each counted once regardless of the number of peers.",
		"direction", metrics.Counts{"sent": bus.ItemsSent, "received": bus.ItemsReceived})
	out.Counters("klatch_bus_batches_total",
		"Batches of notifications.",
		"direction", metrics.Counts{"sent": bus.BatchesSent, "received": bus.BatchesReceived})
	out.Gauge("klatch_bus_relayed_links",
		"Members that do not respond directly, so that notifications for them are relayed by gossip.",
		float64(len(c.RelayedMembers())))
	out.Counters("klatch_bus_relayed_notifications_total",
		"Notifications relayed around a broken link. Those that one node sent and no node received were dropped.",
		"direction",
		metrics.Counts{"sent": bus.Relay.Sent, "forwarded": bus.Relay.Forwarded, "received": bus.Relay.Received})
	out.Counters("klatch_bus_drops_total",
		"Messages dropped from a full queue; each raises a staleness barrier.",
		"direction", metrics.Counts{"send": bus.SendDrops, "receive": bus.ReceiveDrops})
	out.Counters("klatch_bus_errors_total",
		"Messages that could not be sent or decoded, or were of an unknown kind.",
		"kind", metrics.Counts{"send": bus.SendErrors, "decode": bus.DecodeErrors, "unknown": bus.Unknown})
	out.Counters("klatch_bus_barriers_total",
		"Staleness barriers raised by the bus, by reason.",
		"reason", bus.Barriers)
	out.Counters("klatch_bus_rejected_total",
		"Rejected messages, by reason: wrong cluster, key, name or release, or malformed.",
		"reason", bus.Rejected)
	out.Gauge("klatch_bus_staleness_bound_seconds",
		"Upper bound on the staleness of served cache entries, set by the most lagging peer.",
		bus.Staleness.Seconds())
	out.Gauge("klatch_bus_in_sync", "Whether cache entries are served without revalidation: 1 or 0.", oneIf(bus.InSync))
	out.Seconds("klatch_bus_bypass_seconds_total",
		"Time during which every read was revalidated against the store because a peer was unreachable.",
		bus.Bypassed)
	out.Histogram("klatch_bus_propagation_seconds",
		"One-way latency to peers, estimated as half the round-trip time. Excludes up to 20 ms of batching delay.",
		metrics.Distribution(bus.Propagation))
	writeStreamMetrics(out, bus.Streams)
}

func writeStreamMetrics(out metrics.Writer, streams cluster.StreamStats) {
	out.Gauge("klatch_replication_peers", "Peers to which this node can send replicas.", float64(streams.Peers))
	out.Counters("klatch_replication_messages_total",
		"Replicas, counted once per peer: sent, dropped from a congested or broken stream, or received.",
		"event", metrics.Counts{"sent": streams.Sent, "dropped": streams.Dropped, "received": streams.Received})
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
