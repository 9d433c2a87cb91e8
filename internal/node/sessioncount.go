package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/telemetry/vitals"
	"klatch/proto"
	"klatch/store"
)

// countShare throttles counting: the pause between counts is this multiple of the last count's duration.
const countShare = 200

// countSessions periodically counts the stored sessions for the web console. Only the first ready node counts.
func (n *Node) countSessions(ctx context.Context) {
	for wait := vitals.Interval; clock.Sleep(ctx, wait) == nil; {
		began := time.Now()
		if slices.Index(cluster.Ready(n.cluster), n.config.Name) != 0 || n.storage.observed.Refuses() {
			n.sessionCount.Store(nil)
			continue
		}
		if count, err := n.countAllSessions(ctx); err == nil { // store outages are reported elsewhere
			n.sessionCount.Store(&count)
		}
		wait = max(vitals.Interval, countShare*time.Since(began))
	}
}

// countAllSessions returns the number of stored sessions of all tenants.
func (n *Node) countAllSessions(ctx context.Context) (int, error) {
	sum := 0
	for _, space := range n.spaces() {
		count, err := n.CountSessions(ctx, space)
		if err != nil {
			return 0, err
		}
		sum += count
	}
	return sum, nil
}

// spaces returns the key prefixes of all tenants.
func (n *Node) spaces() []string {
	all := []string{proto.DefaultTenant}
	for _, t := range n.tenants.All() {
		all = append(all, t.Value().Space)
	}
	return all
}

// CountSessions returns the number of stored sessions in a tenant's space. The count is not worth a scan.
func (n *Node) CountSessions(ctx context.Context, space string) (int, error) {
	if store.Scans(n.store) || n.storage.observed.Refuses() {
		return 0, errors.ErrUnsupported
	}
	return store.Count(ctx, n.store, proto.Key{Tenant: space, Kind: proto.KindSession})
}
