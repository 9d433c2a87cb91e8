package couchbase

import (
	"time"

	"github.com/couchbase/gocb/v2"
)

const (
	retryPause = 5 * time.Millisecond
	maxRetries = 2
	// maxBusyRetries applies while the server is short of memory, which is often over once it has flushed its writes.
	// They are few, because their round trips could otherwise add up to a timeout, which would hide the cause.
	maxBusyRetries = 3
	busyPause      = 25 * time.Millisecond
)

// retries is the gocb retry strategy. It allows a few retries, and only if the operation cannot be applied twice.
// Conflicts and locked records are left to the caller. gocb bypasses the strategy in some cases, such as when a record
// has moved to another server.
type retries struct{ durableTimeout time.Duration }

func (r retries) RetryAfter(req gocb.RetryRequest, reason gocb.RetryReason) gocb.RetryAction {
	limit := uint32(maxRetries)
	pause := retryPause
	switch reason {
	case gocb.KVLockedRetryReason, gocb.CircuitBreakerOpenRetryReason:
		limit = 0
	case gocb.KVTemporaryFailureRetryReason:
		limit = maxBusyRetries
		pause = busyPause
	case gocb.KVSyncWriteInProgressRetryReason, gocb.KVSyncWriteRecommitInProgressRetryReason:
		// Another write to the record is waiting for the disk. Half of the timeout remains for this one.
		limit = uint32(r.durableTimeout / 2 / retryPause)
	}
	if req.RetryAttempts() >= limit || !req.Idempotent() && !reason.AllowsNonIdempotentRetry() {
		return &gocb.NoRetryRetryAction{}
	}
	return &gocb.WithDurationRetryAction{WithDuration: pause}
}
