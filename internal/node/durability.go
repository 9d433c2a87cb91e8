package node

import (
	"context"
	"errors"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

// durabilityInterval is how often a node checks that its store can make writes durable.
const durabilityInterval = 2 * time.Second

// watchDurability reports a missing synchronous standby until ctx is done. It returns immediately if the store needs no
// barrier.
func watchDurability(ctx context.Context, s store.Store, problems *health.Problems, raiseBarrier func(cause string)) {
	for stalled := false; store.NewBarrier(s) != nil && clock.Sleep(ctx, durabilityInterval) == nil; {
		err := store.NewBarrier(s)(ctx)
		text := ""
		if refused, ok := errors.AsType[*store.RefusedError](err); ok && errors.Is(err, store.ErrNoStandby) {
			text = refused.Reason
		}
		problems.Set(health.StandbyMissing, text)
		switch {
		case errors.Is(err, store.ErrNoStandby), errors.Is(err, store.ErrAmbiguous):
			stalled = true
		case err == nil && stalled:
			// Commits that were blocked on the standby have just become visible, long after their invalidations.
			stalled = false
			raiseBarrier("standby")
		}
	}
}
