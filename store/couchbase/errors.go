package couchbase

import (
	"errors"
	"fmt"
	"slices"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/store"
	"klatch/store/internal/driver"
)

// noSpace is the reason for [isOutOfSpace].
const noSpace = "the Couchbase bucket is out of memory or disk space: " +
	"delete data, raise its quota, or set its eviction policy to fullEviction"

// failure wraps a gocb error with a different message. gocb's own message contains the key, which may be a session ID.
type failure struct {
	text  string
	cause error
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.cause }

// partial returns an error with the message of err that also wraps store.ErrPartial.
func partial(err error) error { return &failure{err.Error(), errors.Join(err, store.ErrPartial)} }

// described returns err with a message that omits the key.
func described(err error) error {
	if timeout, ok := errors.AsType[*gocbcore.TimeoutError](err); ok {
		where := "waiting for a connection"
		if timeout.LastDispatchedTo != "" {
			where = "last sent to " + timeout.LastDispatchedTo
		}
		return &failure{fmt.Sprintf("%v, %d retries, %s", timeout.InnerError, timeout.RetryAttempts, where), err}
	}
	if kv, ok := errors.AsType[*gocbcore.KeyValueError](err); ok {
		text := fmt.Sprintf("%v (status %#x from %s)", kv.InnerError, uint16(kv.StatusCode), kv.LastDispatchedTo)
		return &failure{text, err}
	}
	return err
}

// readFailed maps a gocb read error to a store error.
func readFailed(err error) error {
	if errors.Is(err, gocb.ErrDocumentNotFound) {
		return fmt.Errorf("%w: %w", store.ErrNotFound, described(err))
	}
	if isOutOfSpace(err) {
		return partial(driver.NoSpace(noSpace, described(err))) // the documents in memory remain readable
	}
	if errors.Is(err, gocb.ErrAuthenticationFailure) {
		return fmt.Errorf("%w: the Couchbase user may not read: give it the role data_reader: %w",
			store.ErrUnavailable, described(err))
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, described(err))
}

// writeFailed maps a gocb write error to a store error. It returns store.ErrAmbiguous unless err proves that the write
// was not applied.
//
// A write that timed out may still be applied, even if the error names no server: gocb builds the error before it
// dequeues the request, so the request may still be sent. The storetest suite has caught such writes.
func writeFailed(err error) error {
	kind := store.ErrAmbiguous
	switch {
	case errors.Is(err, gocb.ErrDocumentNotFound):
		kind = store.ErrNotFound
	case errors.Is(err, gocb.ErrDocumentExists), errors.Is(err, gocb.ErrCasMismatch):
		kind = store.ErrConflict
	case errors.Is(err, gocb.ErrValueTooLarge):
		kind = store.ErrTooLarge
	case isOutOfSpace(err):
		return driver.NoSpace(noSpace, described(err))
	case errors.Is(err, gocb.ErrAuthenticationFailure):
		return &store.RefusedError{
			Reason: "the Couchbase user may not write: give it the role data_writer", Cause: described(err),
		}
	case errors.Is(err, gocb.ErrDurabilityImpossible):
		return &store.RefusedError{
			Reason: "replicas of the Couchbase bucket are missing: rebalance the cluster", Cause: described(err),
		}
	case slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }):
		kind = store.ErrUnavailable
	}
	return fmt.Errorf("%w: %w", kind, described(err))
}

// isOutOfSpace reports whether the server rejected a request for lack of space. A full bucket gives a temporary failure
// that outlasts the retries. So do a warmup and a rebalance that lags; see [topology.observe].
func isOutOfSpace(err error) bool {
	const scopeSizeLimit, diskSpaceTooLow = 0x34, 0x38 // 0x35 to 0x37 are limits of the bucket
	kv, ok := errors.AsType[*gocbcore.KeyValueError](err)
	return ok && (kv.StatusCode == memd.StatusTmpFail || kv.StatusCode == memd.StatusOutOfMemory ||
		scopeSizeLimit <= kv.StatusCode && kv.StatusCode <= diskSpaceTooLow)
}

// refusals are the errors that guarantee that the write was not applied.
var refusals = []error{
	gocb.ErrTemporaryFailure,
	gocb.ErrOverload,
	gocb.ErrCircuitBreakerOpen,
	gocb.ErrServiceNotAvailable,
	gocb.ErrDurabilityLevelNotAvailable,    // unsupported by the bucket, e.g. an ephemeral one
	gocb.ErrFeatureNotAvailable,            // unsupported by the cluster
	gocb.ErrDurableWriteInProgress,         // another write to the record is being replicated
	gocb.ErrDurableWriteReCommitInProgress, // likewise, after a failover
	gocb.ErrBucketNotFound,
	gocb.ErrScopeNotFound,
	gocb.ErrCollectionNotFound,
}

// timedOut reports whether the client or the server has given up waiting.
func timedOut(err error) bool {
	return errors.Is(err, gocb.ErrTimeout) || errors.Is(err, gocb.ErrDurabilityAmbiguous)
}

// mayBeMoving reports whether a vBucket's move can cause the refusal. Its new server learns of the replicas a moment
// after it has taken over.
func mayBeMoving(err error) bool {
	return errors.Is(err, gocb.ErrTemporaryFailure) || errors.Is(err, gocb.ErrDurabilityImpossible)
}
