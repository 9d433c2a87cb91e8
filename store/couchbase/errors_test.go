package couchbase

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"

	"klatch/store"
)

// kvError returns an error like gocb's for an operation that the server rejected.
func kvError(inner error) error {
	return &gocbcore.KeyValueError{InnerError: inner, DocumentKey: "secret-id", LastDispatchedTo: "h:11210"}
}

func timeout(inner error, sentTo string, retries uint32) error {
	return &gocbcore.TimeoutError{InnerError: inner, LastDispatchedTo: sentTo, RetryAttempts: retries}
}

func TestErrorMapping(t *testing.T) {
	for name, c := range map[string]struct{ err, read, write error }{
		"not found":      {kvError(gocb.ErrDocumentNotFound), store.ErrNotFound, store.ErrNotFound},
		"exists":         {kvError(gocb.ErrDocumentExists), store.ErrUnavailable, store.ErrConflict},
		"CAS mismatch":   {kvError(gocb.ErrCasMismatch), store.ErrUnavailable, store.ErrConflict},
		"too large":      {kvError(gocb.ErrValueTooLarge), store.ErrUnavailable, store.ErrTooLarge},
		"temporary":      {kvError(gocb.ErrTemporaryFailure), store.ErrUnavailable, store.ErrUnavailable},
		"overload":       {gocb.ErrOverload, store.ErrUnavailable, store.ErrUnavailable},
		"open breaker":   {gocb.ErrCircuitBreakerOpen, store.ErrUnavailable, store.ErrUnavailable},
		"no replicas":    {kvError(gocb.ErrDurabilityImpossible), store.ErrUnavailable, store.ErrUnavailable},
		"no service":     {gocb.ErrServiceNotAvailable, store.ErrUnavailable, store.ErrUnavailable},
		"no such level":  {kvError(gocb.ErrDurabilityLevelNotAvailable), store.ErrUnavailable, store.ErrUnavailable},
		"syncing":        {kvError(gocb.ErrDurableWriteInProgress), store.ErrUnavailable, store.ErrUnavailable},
		"authentication": {kvError(gocb.ErrAuthenticationFailure), store.ErrUnavailable, store.ErrUnavailable},
		"no bucket":      {gocb.ErrBucketNotFound, store.ErrUnavailable, store.ErrUnavailable},
		"no collection":  {kvError(gocb.ErrCollectionNotFound), store.ErrUnavailable, store.ErrUnavailable},
		"no scope":       {kvError(gocb.ErrScopeNotFound), store.ErrUnavailable, store.ErrUnavailable},

		"perhaps sent": {timeout(gocb.ErrAmbiguousTimeout, "", 0), store.ErrUnavailable, store.ErrAmbiguous},
		"abandoned": {
			fmt.Errorf("%w: %w", errAbandoned, context.Canceled), store.ErrUnavailable, store.ErrAmbiguous,
		},
		"sent": {
			timeout(gocb.ErrAmbiguousTimeout, "h:11210", 0), store.ErrUnavailable, store.ErrAmbiguous,
		},
		"sent before": {timeout(gocb.ErrAmbiguousTimeout, "", 1), store.ErrUnavailable, store.ErrAmbiguous},
		"unambiguous": {
			timeout(gocb.ErrUnambiguousTimeout, "h:11210", 0), store.ErrUnavailable, store.ErrAmbiguous,
		},
		"untyped timeout":    {gocb.ErrAmbiguousTimeout, store.ErrUnavailable, store.ErrAmbiguous},
		"connection closed":  {io.EOF, store.ErrUnavailable, store.ErrAmbiguous},
		"cancelled":          {gocb.ErrRequestCanceled, store.ErrUnavailable, store.ErrAmbiguous},
		"durability unknown": {kvError(gocb.ErrDurabilityAmbiguous), store.ErrUnavailable, store.ErrAmbiguous},
		"locked":             {kvError(gocb.ErrDocumentLocked), store.ErrUnavailable, store.ErrAmbiguous},
		"closed":             {gocb.ErrShutdown, store.ErrUnavailable, store.ErrAmbiguous},
		"unknown error":      {errors.New("new"), store.ErrUnavailable, store.ErrAmbiguous},
		"wrapped not found": {
			fmt.Errorf("%w", kvError(gocb.ErrDocumentNotFound)), store.ErrNotFound, store.ErrNotFound,
		},
	} {
		t.Run(name, func(t *testing.T) {
			wantsKind(t, readFailed(c.err), c.read, c.err)
			wantsKind(t, writeFailed(c.err), c.write, c.err)
		})
	}
}

// wantsKind checks that err wraps want and cause but no other store error, and that its message omits the key.
func wantsKind(t *testing.T, err, want, cause error) {
	t.Helper()
	for _, kind := range []error{
		store.ErrNotFound, store.ErrConflict, store.ErrTooLarge,
		store.ErrInvalid, store.ErrUnavailable, store.ErrAmbiguous,
	} {
		if errors.Is(err, kind) != (kind == want) {
			t.Errorf("errors.Is(%v, %q) = %t, want %t", err, kind, errors.Is(err, kind), kind == want)
		}
	}
	if !errors.Is(err, cause) {
		t.Errorf("%v does not wrap its cause", err)
	}
	if strings.Contains(err.Error(), "secret-id") {
		t.Errorf("error %q leaks the key", err)
	}
}
