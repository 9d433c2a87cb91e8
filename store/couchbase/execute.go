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

// execute runs one operation of gocb and returns its result. If ctx ends first, execute returns errAbandoned.
//
// execute does not pass ctx to gocb. A request may be cancelled while gocb takes the request from its queue. Then gocb (gocbcore
// 10.8.1) closes the connection, and all other requests on this connection fail with io.EOF. So the operation continues until it
// ends or times out, even after execute has returned. Close waits for such operations.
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
	case o := <-ended: // ctx and the operation have ended at the same time
		return o.result, o.err
	default:
		return none, fmt.Errorf("%w: %w", errAbandoned, ctx.Err())
	}
}

// enter returns an error if no operation may begin now. If it returns nil, the caller must call running.Done when the operation
// ends.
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
