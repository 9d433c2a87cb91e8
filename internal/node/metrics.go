package node

import (
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/metrics"
	"klatch/store"
)

var (
	storeOperations = metrics.New("klatch_store_operations_total", "Operations on the store, by kind of record, verb and outcome.", "kind", "verb", "outcome")
	storeSeconds    = metrics.New("klatch_store_operation_duration_seconds", "Time that operations took which have reached the store.", "verb")
	storeDamaged    = metrics.New("klatch_store_damaged_total", "Operations that met a damaged record, by kind of record.", "kind")
	storeRollbacks  = metrics.New("klatch_store_rollbacks_total", "Times that the store was found to have lost acknowledged writes.")
	storeUp         = metrics.New("klatch_store_up", "Whether the store answers: 1 or 0.")
	readyNow        = metrics.New("klatch_ready", "Whether the node is ready, as /readyz reports it: 1 or 0.")
	problemNow      = metrics.New("klatch_problem", "Whether the node has this problem now: 1 or 0. /readyz says what to do about it.", "problem")
	storeBytes      = metrics.New("klatch_store_bytes", "Size of the data that this node keeps for the cluster: of the file, and of its part in use.", "part")
	storeLeads      = metrics.New("klatch_store_leader", "1 if this node leads the nodes that keep the data.")
	storeVoters     = metrics.New("klatch_store_voters", "Nodes that decide about writes. Most of them must live.")
	storeDiskFree   = metrics.New("klatch_store_disk_free_bytes", "Room that is left on the disk of the store's file.")
	nearReads       = metrics.New("klatch_near_reads_total", "Reads of the near cache: hits, and misses that needed the store; joined ones shared a read under way.", "result")
	nearInvalidated = metrics.New("klatch_near_invalidated_total", "Copies dropped by news.")
	nearUnkept      = metrics.New("klatch_near_unkept_total", "Results of the store not kept because newer news had come.")
	nearFences      = metrics.New("klatch_near_fences_total", "Times that the fence was raised.")
	nearBytes       = metrics.New("klatch_near_bytes", "Memory of all copies.")
	nearCopies      = metrics.New("klatch_near_copies", "Number of copies.")
	leasesTotal     = metrics.New("klatch_leases_total", "Leases on sessions: taken in the store; waits for one that another node or a client has; requests refused after waiting; leases lost before their requests had ended.", "event")
	leaseSeconds    = metrics.New("klatch_lease_wait_duration_seconds", "Time that requests have waited for a locked session, by who had locked it: a request of this node, or another node or a client.", "holder")
	leaseQueue      = metrics.New("klatch_lease_queue", "Requests of this node that wait for others of this node to end with a session.")
	sessionsAlive   = metrics.New("klatch_sessions_alive", "Sessions that have not ended, each on the node that has written it last. A node that starts again finds them as they are used.")
	sessionsCreated = metrics.New("klatch_sessions_created_total", "New sessions that this node has saved.")
	unsaved         = metrics.New("klatch_sessions_unsaved", "Sessions with write-behind changes that the store does not have yet.")
	reverted        = metrics.New("klatch_sessions_reverted_total", "Times that such changes could not be saved and are lost.")
	corrupt         = metrics.New("klatch_sessions_corrupt_total", "Reads of sessions, and of users' lists of them, whose stored record cannot be decoded.")
	stampsTotal     = metrics.New("klatch_stamps_total", "Stamps: raised here, applied from peers, compacted when there were too many.", "event")
	stampsReads     = metrics.New("klatch_stamps_reads_total", "Reads of a tenant's stamps from the store, because some may have been missed.")
	tenants         = metrics.New("klatch_tenants", "Tenants that this node knows, besides the default one.")
	coherenceServed = metrics.New("klatch_coherence_checked_total", "Copies looked at by coherence checks a time after the store was read, that would be served from memory.", "after")
	coherenceStale  = metrics.New("klatch_coherence_stale_total", "Of those, copies older than the store was that long before. Above three seconds there should be none.", "after")
	busItems        = metrics.New("klatch_bus_items_total", "Items of news, each once however many peers it went to.", "direction")
	busBatches      = metrics.New("klatch_bus_batches_total", "Batches of news.", "direction")
	busDrops        = metrics.New("klatch_bus_drops_total", "Items or arrivals that did not fit into a queue; each raises a fence.", "direction")
	busErrors       = metrics.New("klatch_bus_errors_total", "Datagrams that were not sent, not readable, or of a kind that this release does not know.", "kind")
	busHeartbeats   = metrics.New("klatch_bus_heartbeats_total", "Heartbeats sent. They show peers which news they lack, and how recent their knowledge is.")
	busGaps         = metrics.New("klatch_bus_gaps_total", "Ranges of missing numbers that a fence covered.")
	busRepairs      = metrics.New("klatch_bus_repairs_total", "Batches that were lost and came again, and how often peers were asked for some.", "step")
	busStaleness    = metrics.New("klatch_bus_staleness_bound_seconds", "How old the knowledge of the peer heard least is: no copy that is served is staler.")
	busTrusted      = metrics.New("klatch_bus_trusted", "Whether copies are served without a look at the store: 1 or 0.")
	busBypass       = metrics.New("klatch_bus_bypass_seconds_total", "Time during which every read was checked against the store, because a node was not heard.")
	busPropagation  = metrics.New("klatch_bus_propagation_seconds", "Time that packets take to a peer: half of the way there and back, measured by marks. News may have waited up to 20 ms for others before it left.")
	clockAhead      = metrics.New("klatch_clock_ahead_seconds", "How far this node's clock is ahead of the median of all members', with two peers or more.")
	busFences       = metrics.New("klatch_bus_fences_total", "Fences that the bus raised, by reason.", "reason")
	busStrangers    = metrics.New("klatch_bus_strangers_total", "Messages refused as those of no member, by reason: the label of another cluster, a key that is not installed, the name of no klatch node, a release too far away, unreadable.", "reason")
	filesRefused    = metrics.New("klatch_files_refused", "Whether what the files of a setting say now is not in force, because it makes no sense: 1 or 0. See the log.", "setting")
	members         = metrics.New("klatch_cluster_members", "Members of the cluster, by state.", "state")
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
	near := sessions.Near.With(n.documents.Stats()).With(n.values.Stats())
	counter(nearReads, near.Hits, "hit")
	counter(nearReads, near.Misses-near.Joins, "miss")
	counter(nearReads, near.Joins, "joined")
	counter(nearInvalidated, near.Invalidated)
	counter(nearUnkept, near.Unkept)
	counter(nearFences, near.Fences)
	gauge(nearBytes, float64(near.Bytes))
	gauge(nearCopies, float64(near.Copies))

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
	counter(stampsTotal, purges.Raised, "raised")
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
	counter(busRepairs, bus.RepairRequests, "asked")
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
