package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/replay"
	"klatch/internal/telemetry/health"
)

// A replay that has failed is repeated after a pause, which doubles between these limits.
const (
	minReplayPause = 200 * time.Millisecond
	maxReplayPause = 10 * time.Second
)

// replays repeats the recent logouts after each failover or rollback of the store, and reports a rollback as a problem.
// It is safe for concurrent use.
type replays struct {
	sessions *sessiondb.Manager
	problems *health.Problems
	now      func() time.Time
	wanted   chan struct{}

	mu        sync.Mutex // guards the fields below
	requested uint64     // the number of replays that were asked for
	finished  uint64     // how many of them are done
	lost      time.Time  // when the cluster detected the last loss; zero if there is nothing to report
	reported  time.Time  // when this node learned of it
	repeated  uint64     // sessiondb.Manager.RepeatedLogouts at the last heartbeat
}

func newReplays(s *services) *replays {
	return &replays{sessions: s.sessions, problems: s.problems, now: s.now, wanted: make(chan struct{}, 1)}
}

// request asks for a replay, and does not block. lost is zero after a failover without a known loss.
func (r *replays) request(lost time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requested++
	if !lost.IsZero() {
		r.lost = lost
		r.reported = r.now()
		r.report()
	}
	select {
	case r.wanted <- struct{}{}:
	default:
	}
}

// heartbeat is called whenever the store has been checked for a rollback. No logout expires before it is repeated.
//
// It returns true if a repeated logout has proven a loss that nothing else has shown, as one of less than a second.
func (r *replays) heartbeat() (unreportedLoss bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.finished < r.requested {
		return false
	}
	repeated := r.sessions.Sessions.Repeated.Load()
	unreportedLoss = repeated != r.repeated && r.lost.IsZero()
	r.repeated = repeated
	r.sessions.Sessions.Logouts.Advance()
	if !r.lost.IsZero() && clock.Elapsed(r.reported, r.now()) >= rollbackWarning {
		r.lost = time.Time{}
		r.problems.Set(health.StoreRolledBack, "")
	}
	return unreportedLoss
}

// run performs the replays until ctx is done.
func (r *replays) run(ctx context.Context) {
	for await(ctx, r.wanted) {
		r.mu.Lock()
		requested := r.requested
		r.mu.Unlock()
		// The health probes report why the store fails.
		for pause := minReplayPause; replay.Of(r.sessions.Scope).Run(ctx) != nil; pause = min(2*pause, maxReplayPause) {
			if clock.Sleep(ctx, pause) != nil {
				return
			}
		}
		r.mu.Lock()
		r.finished = requested
		r.report()
		r.mu.Unlock()
	}
}

// report describes the last loss, if there is one. The caller must hold mu.
func (r *replays) report() {
	if r.lost.IsZero() {
		return
	}
	progress := "has repeated"
	if r.finished < r.requested {
		progress = "has yet to repeat"
	}
	coverage := r.sessions.Sessions.Logouts.Coverage()
	var overflow string
	if coverage.Full {
		overflow = ", and had too little memory for earlier ones"
	}
	r.problems.Set(health.StoreRolledBack, fmt.Sprintf(
		"the store went back in time (detected at %s), by a crash, a failover or a restore: "+
			"acknowledged writes are lost. All cached state was dropped. "+
			"This node %s the logouts that it has seen since %s%s. Earlier logouts may be undone, "+
			"except those that klatch store restore has kept. This warning ends after %.0f minutes",
		r.lost.UTC().Format(time.RFC3339), progress, coverage.Since.UTC().Format(time.RFC3339), overflow,
		rollbackWarning.Minutes()))
}
