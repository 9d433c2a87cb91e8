package node

import (
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/metrics"
	"klatch/store"
)

var (
	storeOperations = metrics.New("klatch_store_operations_total",
		"Store operations by record kind, verb and outcome.", "kind", "verb", "outcome")
	storeSeconds = metrics.New("klatch_store_operation_duration_seconds",
		"Latency of operations that reached the store.", "verb")
	storeCorrupt = metrics.New("klatch_store_corrupt_total",
		"Operations that encountered a corrupt record, by record kind.", "kind")
	storeRollbacks = metrics.New("klatch_store_rollbacks_total",
		"Detected store rollbacks, in which acknowledged writes were lost.")
	storeUp = metrics.New("klatch_store_up",
		"Whether the store is available: 1 or 0.")
	readyNow   = metrics.New("klatch_ready", "Whether the node is ready, as /readyz reports it: 1 or 0.")
	problemNow = metrics.New("klatch_problem",
		"Whether the problem is active: 1 or 0. See /readyz for the remedy.", "problem")
	storeBytes = metrics.New("klatch_store_bytes",
		"Size of this node's embedded store: the whole file, and the part in use.", "part")
	storeLeads    = metrics.New("klatch_store_leader", "Whether this node is the embedded store's leader: 1 or 0.")
	storeVoters   = metrics.New("klatch_store_voters", "Voting members of the embedded store. Writes need a majority.")
	storeDiskFree = metrics.New("klatch_store_disk_free_bytes", "Free space on the store's disk.")
	nearReads     = metrics.New("klatch_near_reads_total",
		"Near-cache reads by result: hit, miss, or joined (shared an in-flight store read).", "result")
	nearInvalidated = metrics.New("klatch_near_invalidated_total",
		"Near-cache entries invalidated by peers.")
	nearDiscarded = metrics.New("klatch_near_discarded_fills_total",
		"Store reads that were not cached because a newer invalidation had arrived.")
	nearBarriers = metrics.New("klatch_near_barriers_total",
		"Staleness barriers raised in the near cache.")
	nearBytes = metrics.New("klatch_near_bytes",
		"Memory used by the near cache.")
	nearEntries = metrics.New("klatch_near_entries",
		"Entries in the near cache.")
	leasesTotal = metrics.New("klatch_leases_total",
		"Session lease events: taken in the store, waited for (held by another node or a client), "+
			"refused after waiting, or lost before the request finished.", "event")
	leaseSeconds = metrics.New("klatch_lease_wait_duration_seconds",
		"Time spent waiting for a session lock, by holder: a local request, or another node or client.", "holder")
	leaseQueue = metrics.New("klatch_lease_queue",
		"Requests waiting for a session lock that another local request holds.")
	sessionsAlive = metrics.New("klatch_sessions_alive",
		"Live sessions, each counted by the node that last wrote it. "+
			"A restarted node rediscovers them as they are used.")
	sessionsCreated = metrics.New("klatch_sessions_created_total", "Sessions created by this node.")
	unsaved         = metrics.New("klatch_sessions_unsaved", "Sessions with unflushed write-behind changes.")
	reverted        = metrics.New("klatch_sessions_reverted_total",
		"Write-behind changes that were lost because they could not be saved.")
	corrupt = metrics.New("klatch_sessions_corrupt_total",
		"Reads of session or user records that could not be decoded.")
	purgesTotal = metrics.New("klatch_purges_total",
		"Purges issued here, applied from peers, or compacted.", "event")
	purgeReads = metrics.New("klatch_purge_reads_total",
		"Reloads of a tenant's purges from the store after a possible gap.")
	tenants         = metrics.New("klatch_tenants", "Tenants known to this node, excluding the default tenant.")
	coherenceServed = metrics.New("klatch_coherence_checked_total",
		"Servable cache entries examined by the coherence checker, by delay after the store read.", "after")
	coherenceStale = metrics.New("klatch_coherence_stale_total",
		"Examined entries that were older than the store read. Should be zero for delays above three seconds.", "after")
	busNotifications = metrics.New("klatch_bus_notifications_total",
		"Notifications, each counted once regardless of the number of peers.", "direction")
	busBatches = metrics.New("klatch_bus_batches_total",
		"Batches of notifications.", "direction")
	busDrops = metrics.New("klatch_bus_drops_total",
		"Messages dropped from a full queue; each raises a staleness barrier.", "direction")
	busErrors = metrics.New("klatch_bus_errors_total",
		"Datagrams that could not be sent or decoded, or were of an unknown kind.", "kind")
	busHeartbeats = metrics.New("klatch_bus_heartbeats_total",
		"Heartbeats sent. Peers use them to detect missed notifications and to bound staleness.")
	busGaps = metrics.New("klatch_bus_gaps_total",
		"Sequence gaps covered by a staleness barrier.")
	busRepairs = metrics.New("klatch_bus_repairs_total",
		"Retransmissions of lost batches, requested and done.", "step")
	busStaleness = metrics.New("klatch_bus_staleness_bound_seconds",
		"Upper bound on the staleness of served cache entries, set by the most lagging peer.")
	busInSync = metrics.New("klatch_bus_in_sync",
		"Whether cache entries are served without revalidation: 1 or 0.")
	busBypass = metrics.New("klatch_bus_bypass_seconds_total",
		"Time during which every read was revalidated against the store because a peer was unreachable.")
	busPropagation = metrics.New("klatch_bus_propagation_seconds",
		"One-way latency to peers, estimated as half the round-trip time. Excludes up to 20 ms of batching delay.")
	clockAhead = metrics.New("klatch_clock_ahead_seconds",
		"Offset of this node's clock from the cluster median. Reported with two or more peers.")
	busBarriers = metrics.New("klatch_bus_barriers_total",
		"Staleness barriers raised by the bus, by reason.", "reason")
	busRejected = metrics.New("klatch_bus_rejected_total",
		"Rejected messages, by reason: wrong cluster, key, name or release, or malformed.", "reason")
	filesRefused = metrics.New("klatch_files_refused",
		"Whether the current contents of a setting's files were rejected: 1 or 0. See the log.", "setting")
	members = metrics.New("klatch_cluster_members", "Cluster members by state.", "state")
)

// WriteMetrics writes the metrics of all node components.
func (n *Node) WriteMetrics(out metrics.Writer) {
	counter := func(m *metrics.Metric, count uint64, labels ...string) { out.Counter(m, float64(count), labels...) }
	gauge := out.Gauge
	for _, count := range n.observed.Counts() {
		counter(storeOperations, count.N, count.Kind, count.Verb, count.Outcome)
	}
	for verb, times := range n.observed.Times() {
		out.Histogram(storeSeconds, times, verb)
	}
	for kind, count := range n.corrupt.Counts() {
		counter(storeCorrupt, count, kind.String())
	}
	counter(storeRollbacks, n.rollbacks.count.Load())
	n.writeBackupMetrics(out)
	gauge(storeUp, oneIf(!n.observed.Down()))
	ready, _ := n.Ready()
	gauge(readyNow, oneIf(ready))
	for _, kind := range health.Kinds {
		gauge(problemNow, oneIf(n.problems.Has(kind)), kind.Name)
	}
	if space := n.storeDisk.Load(); space != nil {
		gauge(storeDiskFree, float64(space.Free))
	}
	if own, ok := n.store.(store.Peered); ok {
		if now, here := own.Measure(); here {
			gauge(storeBytes, float64(now.FileBytes), "file")
			gauge(storeBytes, float64(now.UsedBytes), "used")
			gauge(storeLeads, oneIf(now.Leads))
			gauge(storeVoters, float64(now.Voters))
		}
	}

	sessions := n.sessions.Stats()
	near := n.records.Stats()
	counter(nearReads, near.Hits, "hit")
	counter(nearReads, near.Misses-near.Joins, "miss")
	counter(nearReads, near.Joins, "joined")
	counter(nearInvalidated, near.Invalidated)
	counter(nearDiscarded, near.Discarded)
	counter(nearBarriers, near.Barriers)
	gauge(nearBytes, float64(near.Bytes))
	gauge(nearEntries, float64(near.Entries))

	counter(leasesTotal, sessions.LeasesTaken, "taken")
	counter(leasesTotal, sessions.LeaseWaits, "waited")
	counter(leasesTotal, sessions.LeasesRefused, "refused")
	counter(leasesTotal, sessions.LeasesLost, "lost")
	out.Histogram(leaseSeconds, sessions.WaitedForTurn, "request")
	out.Histogram(leaseSeconds, sessions.WaitedForLease, "other")
	gauge(sessionsAlive, float64(sessions.Alive))
	counter(sessionsCreated, sessions.Created)
	counter(corrupt, sessions.Corrupt)
	gauge(unsaved, float64(sessions.Unsaved))
	counter(reverted, sessions.Reverted)
	gauge(leaseQueue, float64(sessions.Waiting))

	for setting, refused := range n.files.Refused() {
		gauge(filesRefused, oneIf(refused), setting)
	}

	gauge(tenants, float64(n.tenants.Len()))
	writeTraffic(n.tenants.traffic, out)

	purges := n.purges.Stats()
	counter(purgesTotal, purges.Purged, "issued")
	counter(purgesTotal, purges.Applied, "applied")
	counter(purgesTotal, purges.Compactions, "compacted")
	counter(purgeReads, purges.Reads)

	for after, looks := range n.checker.Stats() {
		counter(coherenceServed, uint64(looks.Served), after.String())
		counter(coherenceStale, uint64(looks.Stale), after.String())
	}

	states := map[string]int{}
	for _, m := range n.cluster.Members() {
		states[m.StateName()]++
	}
	for state, n := range states {
		gauge(members, float64(n), state)
	}
	bus := n.cluster.Stats()
	counter(busNotifications, bus.ItemsSent, "sent")
	counter(busNotifications, bus.ItemsReceived, "received")
	counter(busBatches, bus.BatchesSent, "sent")
	counter(busBatches, bus.BatchesReceived, "received")
	counter(busDrops, bus.SendDrops, "send")
	counter(busDrops, bus.ReceiveDrops, "receive")
	counter(busErrors, bus.SendErrors, "send")
	counter(busErrors, bus.DecodeErrors, "decode")
	counter(busErrors, bus.Unknown, "unknown")
	counter(busHeartbeats, bus.HeartbeatsSent)
	counter(busGaps, bus.Gaps)
	counter(busRepairs, bus.RepairRequests, "requested")
	counter(busRepairs, bus.Repairs, "done")
	gauge(busStaleness, bus.Staleness.Seconds())
	gauge(busInSync, oneIf(bus.InSync))
	out.Counter(busBypass, bus.Bypassed.Seconds())
	out.Histogram(busPropagation, bus.Propagation)
	if ahead, clocks := n.cluster.Clock(); clocks > 2 {
		gauge(clockAhead, ahead.Seconds())
	}
	for reason, n := range bus.Barriers {
		counter(busBarriers, n, reason)
	}
	for reason, n := range bus.Rejected {
		counter(busRejected, n, reason)
	}
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
