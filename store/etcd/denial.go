package etcd

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/telemetry/health"
)

// From version 3.6.9, etcd lets only the role root compact. That is no problem if etcd compacts by itself, but its API
// does not tell whether it does. So a sweeper that is denied watches whether old revisions go away.

const (
	// outgrown is the share of the quota from which someone else's compactions are too rare.
	outgrown = 0.5
	// overdue is the number of sweep intervals without a compaction after which nobody seems to compact. With a
	// retention of an hour or more, etcd compacts once an hour.
	overdue = 90
)

// denial is what a sweeper that may not compact knows about the compactions of others.
type denial struct {
	mark      int64 // a revision that was readable at the last check; 0 before the first compaction is seen
	unchanged int   // the intervals for which it has been readable
}

// reportDenial raises health.CompactionDenied if old revisions are about to fill etcd, and otherwise clears it.
func (w *sweeper) reportDenial(ctx context.Context) error {
	const firstRevision = 1
	_, err := w.store.get(ctx, w.claim, clientv3.WithRev(max(w.denial.mark, firstRevision)))
	switch {
	case errors.Is(err, rpctypes.ErrCompacted):
		w.denial = denial{mark: w.revisions[len(w.revisions)-1]}
	case err != nil:
		return err
	default:
		w.denial.unchanged++
	}
	stalled := w.denial.unchanged >= overdue
	limit := outgrown
	if stalled || w.denial.mark == 0 {
		limit = crowded
	}
	fullness, unknown := w.store.fullness(ctx)
	usage := fmt.Sprintf(", and is %.0f%% full", 100*fullness)
	if unknown != nil {
		usage = ""
	}
	w.store.opts.Problems.SetIf(fullness >= limit || (unknown != nil && stalled), health.CompactionDenied,
		"etcd denies klatch the compaction of old revisions%s: it refuses all writes once they fill its quota. "+
			"Run etcdctl user grant-role USER root, or start etcd with --auto-compaction-retention=10m and "+
			"the quota in docs/operations/stores.md#compaction-in-etcd", usage)
	return nil
}
