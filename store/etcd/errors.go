package etcd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"klatch/store"
)

var (
	errNoClient = errors.New("not connected yet")

	errUnreachable = errors.New("etcd is unreachable")
	errSlow        = errors.New("timed out")

	// errExpired means that a write was blocked by an expired record and must be resent.
	errExpired = errors.New("blocked by an expired record")
)

// refused returns a store error if etcd definitely rejected the request and a retry would not help. It returns nil for
// all other errors.
func refused(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrRequestTooLarge),
		status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max"): // from gRPC
		return fmt.Errorf("%w: etcd allows less, see its option --max-request-bytes: %w", store.ErrTooLarge, err)
	case errors.Is(err, rpctypes.ErrTooManyOps):
		return fmt.Errorf("%w: etcd allows fewer changes in a transaction, see its option --max-txn-ops: %w",
			store.ErrTooLarge, err)
	case isAny(err, rpctypes.ErrPermissionDenied, rpctypes.ErrAuthFailed, rpctypes.ErrUserEmpty,
		rpctypes.ErrUserNotFound, rpctypes.ErrCompacted, rpctypes.ErrNoSpace, rpctypes.ErrDuplicateKey,
		rpctypes.ErrEmptyKey):
		return unavailable(err)
	}
	return nil
}

// notSent reports whether err guarantees that the proposal never reached the Raft log.
func notSent(err error) bool {
	return isAny(err, errNoClient, rpctypes.ErrTooManyRequests, rpctypes.ErrNoLeader) ||
		slices.ContainsFunc(notSentTexts, func(text string) bool { return strings.Contains(err.Error(), text) })
}

// notSentTexts are substrings that identify untyped errors.
var notSentTexts = []string{"raft proposal dropped", "not supported for learner", "Error while dialing"}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func unreachable(cause error) error { return unavailable(fmt.Errorf("%w: %w", errUnreachable, cause)) }

// unavailable wraps the error of a read, or of a write known not to have been applied.
func unavailable(err error) error { return fmt.Errorf("%w: %w", store.ErrUnavailable, err) }
