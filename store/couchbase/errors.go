package couchbase

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/couchbase/gocb/v2"

	"klatch/store"
	"klatch/store/internal/driver"
)

// These errors require operator intervention. Open returns them; if the problem arises later, Ready returns them and
// operations fail with store.ErrUnavailable.
var (
	// ErrAuthentication is returned when the cluster rejects the credentials.
	ErrAuthentication = errors.New("authentication failed")

	// ErrBucket is returned when there is no such bucket, or the user has no access to it.
	ErrBucket = errors.New("no such bucket, or no access to it")

	// ErrCollection is returned when the scope or the collection is missing and could not be created.
	ErrCollection = errors.New("scope or collection missing")
)

var (
	errConnecting   = errors.New("not connected yet")
	errNoConnection = errors.New("no connection")
)

// permanent reports whether err requires operator intervention.
func permanent(err error) bool {
	return errors.Is(err, ErrAuthentication) || errors.Is(err, ErrBucket) || errors.Is(err, ErrCollection)
}

// failure wraps a gocb error with a different message. gocb's own message contains the key, which may be a session ID.
type failure struct {
	text  string
	cause error
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.cause }

// described returns err with a message that omits the key.
func described(err error) error {
	var timeout *gocb.TimeoutError
	if errors.As(err, &timeout) {
		where := "waiting for a connection"
		if timeout.LastDispatchedTo != "" {
			where = "last sent to " + timeout.LastDispatchedTo
		}
		return &failure{fmt.Sprintf("%v, %d retries, %s", timeout.InnerError, timeout.RetryAttempts, where), err}
	}
	var kv *gocb.KeyValueError
	if errors.As(err, &kv) {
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
		return driver.NoSpace("the Couchbase bucket is out of memory or disk space: delete data, or enlarge it",
			described(err))
	case slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }):
		kind = store.ErrUnavailable
	}
	return fmt.Errorf("%w: %w", kind, described(err))
}

// isOutOfSpace reports whether the server rejected a write for lack of space. gocb has no errors for these statuses.
func isOutOfSpace(err error) bool {
	const scopeSizeLimit, diskSpaceTooLow, outOfMemory = 0x34, 0x38, 0x82 // 0x35 to 0x37 are limits of the bucket
	kv, ok := errors.AsType[*gocb.KeyValueError](err)
	return ok && (kv.StatusCode == outOfMemory || scopeSizeLimit <= kv.StatusCode && kv.StatusCode <= diskSpaceTooLow)
}

// refusals are the errors that guarantee that the write was not applied.
var refusals = []error{
	gocb.ErrTemporaryFailure,
	gocb.ErrOverload,
	gocb.ErrCircuitBreakerOpen,
	gocb.ErrServiceNotAvailable,
	gocb.ErrDurabilityImpossible,           // too few replicas for the durability level
	gocb.ErrDurabilityLevelNotAvailable,    // unsupported by the bucket, e.g. an ephemeral one
	gocb.ErrFeatureNotAvailable,            // unsupported by the cluster
	gocb.ErrDurableWriteInProgress,         // another write to the record is being replicated
	gocb.ErrDurableWriteReCommitInProgress, // likewise, after a failover
	gocb.ErrAuthenticationFailure,
	gocb.ErrBucketNotFound,
	gocb.ErrScopeNotFound,
	gocb.ErrCollectionNotFound,
}

// broken reports whether err is a timeout or a broken connection, as opposed to an error response.
func broken(err error) bool {
	return errors.Is(err, gocb.ErrTimeout) || errors.Is(err, io.EOF)
}
