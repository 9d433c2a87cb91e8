package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"klatch/store"
)

var (
	// errNotBegun is returned for an operation that was never passed to gocb.
	errNotBegun = fmt.Errorf("%w: not begun", store.ErrUnavailable)

	// errAbandoned is returned when the caller's context ends while the operation is still running.
	errAbandoned = errors.New("the context ended before the operation")
)

// execute runs one gocb operation and returns its result, or errAbandoned if ctx is done first.
//
// It deliberately does not pass ctx to gocb. If a request is canceled while it is being dequeued, gocb (gocbcore
// 10.8.1) closes the connection, which fails all other requests on it with io.EOF. An abandoned operation therefore
// runs until it completes or times out, and Close waits for it.
func execute[T any](ctx context.Context, s *Store, do func() (T, error)) (T, error) {
	var none T
	if err := ctx.Err(); err != nil {
		return none, fmt.Errorf("%w: %w", errNotBegun, err)
	}
	if s.collection.Load() == nil {
		return none, fmt.Errorf("%w: %w", errNotBegun, cmp.Or(*s.status.Load(), errConnecting))
	}
	var result T
	var err error
	ended := make(chan struct{})
	started := s.running.Go(func() {
		defer close(ended)
		if result, err = do(); broken(err) {
			s.recheck()
		}
	})
	if !started {
		return none, fmt.Errorf("%w: closed", errNotBegun)
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
	select {
	case <-ended: // prefer the result if both are ready
		return result, err
	default:
		return none, fmt.Errorf("%w: %w", errAbandoned, ctx.Err())
	}
}
