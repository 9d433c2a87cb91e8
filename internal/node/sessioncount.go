package node

import (
	"context"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/vitals"
	"klatch/proto"
	"klatch/store"
)

// countShare throttles counting: the pause between counts is this multiple of the last count's duration.
const countShare = 200

// countSessions periodically counts the stored sessions for the web console. Only the first ready node counts.
func (n *Node) countSessions(ctx context.Context) {
	counter, ok := n.store.(store.Counter)
	for wait := vitals.Interval; ok && clock.Sleep(ctx, wait) == nil; {
		began := time.Now()
		if !n.isFirst() || n.observed.Refuses() {
			n.sessionCount.Store(nil)
			continue
		}
		if count, err := n.count(ctx, counter); err == nil { // store outages are reported elsewhere
			n.sessionCount.Store(&count)
		}
		wait = max(vitals.Interval, countShare*time.Since(began))
	}
}

func (n *Node) count(ctx context.Context, counter store.Counter) (sum int, err error) {
	spaces := []string{proto.DefaultTenant}
	for _, t := range n.tenants.All() {
		spaces = append(spaces, t.Value().Space)
	}
	for _, space := range spaces {
		found, err := counter.Count(ctx, proto.Key{Tenant: space, Kind: proto.KindSession})
		if err != nil {
			return 0, err
		}
		sum += found
	}
	return sum, nil
}

// isFirst reports whether this node sorts first by name among the ready nodes.
func (n *Node) isFirst() bool {
	members := n.cluster.Members()
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Alive && m.Meta.State == proto.Ready })
	return i >= 0 && members[i].Self
}
