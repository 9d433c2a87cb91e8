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
	if err := s.enter(ctx); err != nil {
		return none, err
	}
	type outcome struct {
		result T
		err    error
	}
	ended := make(chan outcome, 1)
	go func() {
		defer s.running.Done()
		result, err := do()
		if broken(err) {
			s.recheck()
		}
		ended <- outcome{result, err}
	}()
	select {
	case o := <-ended:
		return o.result, o.err
	case <-ctx.Done():
	}
	select {
	case o := <-ended: // prefer the result if both are ready
		return o.result, o.err
	default:
		return none, fmt.Errorf("%w: %w", errAbandoned, ctx.Err())
	}
}

// enter admits an operation, or returns the reason why none can start. After a nil return, the caller must call
// running.Done when the operation completes.
func (s *Store) enter(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", errNotBegun, err)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return fmt.Errorf("%w: closed", errNotBegun)
	}
	if s.collection.Load() == nil {
		return fmt.Errorf("%w: %w", errNotBegun, cmp.Or(*s.status.Load(), errConnecting))
	}
	s.running.Add(1)
	return nil
}
