package node

import (
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/metrics"
	"klatch/store"
)

var (
	storeOperations = metrics.New("klatch_store_operations_total", "Operations on the store, by kind of record, verb and outcome.", "kind", "verb", "outcome")
	storeSeconds    = metrics.New("klatch_store_operation_duration_seconds", "Time that operations took which have reached the store.", "verb")
	storeDamaged    = metrics.New("klatch_store_corrupt_total",
		"Operations that encountered a corrupt record, by record kind.", "kind")
	storeRollbacks = metrics.New("klatch_store_rollbacks_total", "Times that the store was found to have lost acknowledged writes.")
	storeUp        = metrics.New("klatch_store_up",
		"Whether the store is available: 1 or 0.")
	readyNow        = metrics.New("klatch_ready", "Whether the node is ready, as /readyz reports it: 1 or 0.")
	problemNow      = metrics.New("klatch_problem", "Whether the node has this problem now: 1 or 0. /readyz says what to do about it.", "problem")
	storeBytes      = metrics.New("klatch_store_bytes", "Size of the data that this node keeps for the cluster: of the file, and of its part in use.", "part")
	storeLeads      = metrics.New("klatch_store_leader", "1 if this node leads the nodes that keep the data.")
	storeVoters     = metrics.New("klatch_store_voters", "Nodes that decide about writes. Most of them must live.")
	storeDiskFree   = metrics.New("klatch_store_disk_free_bytes", "Room that is left on the disk of the store's file.")
	nearReads       = metrics.New("klatch_near_reads_total", "Reads of the near cache: hits, and misses that needed the store; joined ones shared a read under way.", "result")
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
	leasesTotal     = metrics.New("klatch_leases_total", "Leases on sessions: taken in the store; waits for one that another node or a client has; requests refused after waiting; leases lost before their requests had ended.", "event")
	leaseSeconds    = metrics.New("klatch_lease_wait_duration_seconds", "Time that requests have waited for a locked session, by who had locked it: a request of this node, or another node or a client.", "holder")
	leaseQueue      = metrics.New("klatch_lease_queue", "Requests of this node that wait for others of this node to end with a session.")
	sessionsAlive   = metrics.New("klatch_sessions_alive", "Sessions that have not ended, each on the node that has written it last. A node that starts again finds them as they are used.")
	sessionsCreated = metrics.New("klatch_sessions_created_total", "New sessions that this node has saved.")
	unsaved         = metrics.New("klatch_sessions_unsaved", "Sessions with write-behind changes that the store does not have yet.")
	reverted        = metrics.New("klatch_sessions_reverted_total", "Times that such changes could not be saved and are lost.")
	corrupt         = metrics.New("klatch_sessions_corrupt_total", "Reads of sessions, and of users' lists of them, whose stored record cannot be decoded.")
	stampsTotal     = metrics.New("klatch_purges_total",
		"Purges issued here, applied from peers, or compacted.", "event")
	stampsReads = metrics.New("klatch_purge_reads_total",
		"Reloads of a tenant's purges from the store after a possible gap.")
	tenants         = metrics.New("klatch_tenants", "Tenants that this node knows, besides the default one.")
	coherenceServed = metrics.New("klatch_coherence_checked_total", "Copies looked at by coherence checks a time after the store was read, that would be served from memory.", "after")
	coherenceStale  = metrics.New("klatch_coherence_stale_total", "Of those, copies older than the store was that long before. Above three seconds there should be none.", "after")
	busItems        = metrics.New("klatch_bus_notifications_total",
		"Notifications, each counted once regardless of the number of peers.", "direction")
	busBatches = metrics.New("klatch_bus_batches_total",
		"Batches of notifications.", "direction")
	busDrops = metrics.New("klatch_bus_drops_total",
		"Messages dropped from a full queue; each raises a staleness barrier.", "direction")
	busErrors     = metrics.New("klatch_bus_errors_total", "Datagrams that were not sent, not readable, or of a kind that this release does not know.", "kind")
	busHeartbeats = metrics.New("klatch_bus_heartbeats_total", "Heartbeats sent. They show peers which news they lack, and how recent their knowledge is.")
	busGaps       = metrics.New("klatch_bus_gaps_total",
		"Sequence gaps covered by a staleness barrier.")
	busRepairs = metrics.New("klatch_bus_repairs_total",
		"Retransmissions of lost batches, requested and done.", "step")
	busStaleness = metrics.New("klatch_bus_staleness_bound_seconds", "How old the knowledge of the peer heard least is: no copy that is served is staler.")
	busTrusted   = metrics.New("klatch_bus_in_sync",
		"Whether cache entries are served without revalidation: 1 or 0.")
	busBypass      = metrics.New("klatch_bus_bypass_seconds_total", "Time during which every read was checked against the store, because a node was not heard.")
	busPropagation = metrics.New("klatch_bus_propagation_seconds", "Time that packets take to a peer: half of the way there and back, measured by marks. News may have waited up to 20 ms for others before it left.")
	clockAhead     = metrics.New("klatch_clock_ahead_seconds", "How far this node's clock is ahead of the median of all members', with two peers or more.")
	busFences      = metrics.New("klatch_bus_barriers_total",
		"Staleness barriers raised by the bus, by reason.", "reason")
	busStrangers = metrics.New("klatch_bus_rejected_total",
		"Rejected messages, by reason: wrong cluster, key, name or release, or malformed.", "reason")
	filesRefused = metrics.New("klatch_files_refused", "Whether what the files of a setting say now is not in force, because it makes no sense: 1 or 0. See the log.", "setting")
	members      = metrics.New("klatch_cluster_members", "Members of the cluster, by state.", "state")
)

// WriteMetrics writes the counts of the node's parts.
func (n *Node) WriteMetrics(out metrics.Writer) {
	counter := func(m *metrics.Metric, count uint64, labels ...string) { out.Counter(m, float64(count), labels...) }
	gauge := out.Gauge
	for _, count := range n.observed.Counts() {
		counter(storeOperations, count.N, count.Kind, count.Verb, count.Outcome)
	}
	for verb, times := range n.observed.Times() {
		out.Histogram(storeSeconds, times, verb)
	}
	for kind, count := range n.damaged.Counts() {
		counter(storeDamaged, count, kind.String())
	}
	counter(storeRollbacks, n.rollbacks.count.Load())
	n.writeBackupMetrics(out)
	gauge(storeUp, oneIf(!n.observed.Down()))
	ready, _ := n.Ready()
	gauge(readyNow, oneIf(ready))
	for _, kind := range health.Kinds {
		gauge(problemNow, oneIf(n.problems.Has(kind)), kind.Name)
	}
	if space := n.disk.space.Load(); space != nil {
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
	counter(reverted, uint64(sessions.Reverted))
	gauge(leaseQueue, float64(sessions.Waiting))

	for setting, refused := range n.files.Refused() {
		gauge(filesRefused, oneIf(refused), setting)
	}

	gauge(tenants, float64(n.tenants.Len()))
	writeTraffic(n.tenants.traffic, out)

	purges := n.purges.Stats()
	counter(stampsTotal, purges.Purged, "issued")
	counter(stampsTotal, purges.Applied, "applied")
	counter(stampsTotal, purges.Compactions, "compacted")
	counter(stampsReads, purges.Reads)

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
	counter(busItems, bus.ItemsSent, "sent")
	counter(busItems, bus.ItemsReceived, "received")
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
	gauge(busTrusted, oneIf(bus.InSync))
	out.Counter(busBypass, bus.Bypassed.Seconds())
	out.Histogram(busPropagation, bus.Propagation)
	if ahead, clocks := n.cluster.Clock(); clocks > 2 {
		gauge(clockAhead, ahead.Seconds())
	}
	for reason, n := range bus.Fences {
		counter(busFences, n, reason)
	}
	for reason, n := range bus.Rejected {
		counter(busStrangers, n, reason)
	}
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
