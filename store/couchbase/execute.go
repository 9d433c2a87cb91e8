package couchbase

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/store"
	"klatch/store/internal/driver"
)

// errAbandoned is returned when the caller's context ends while the operation is still running.
var errAbandoned = errors.New("the context ended before the operation")

// operation is one request for a document.
type operation[T any] struct {
	id      string // of the document
	durable bool
	send    func(collection) (T, error)
	failed  func(error) error // readFailed or writeFailed
}

// execute runs an operation and returns its result or a store error. If the document's vBucket is known to be
// unavailable, the operation is not sent, because gocb would queue it until its timeout and leave the outcome unknown.
//
// It deliberately does not pass ctx to gocb. If a request is canceled while it is being dequeued, gocb (gocbcore
// 10.9.3) closes the connection, which fails all other requests on it with io.EOF. An abandoned operation therefore
// runs until it completes or times out, and Close waits for it.
func execute[T any](ctx context.Context, s *Store, op operation[T]) (T, error) {
	var none T
	if err := ctx.Err(); err != nil {
		return none, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	c, err := s.connected()
	if err != nil {
		return none, err
	}
	began := time.Now()
	route := c.servers.route(ctx, op.id)
	if err := route.check(op.id, op.durable); err != nil {
		return none, err
	}
	var result T
	ended := make(chan struct{})
	started := s.running.Go(func() {
		defer close(ended)
		if op.durable {
			end := route.active(op.id).beginWrite()
			defer func() { end(err) }()
		}
		if result, err = op.send(c.servers.collection()); err != nil {
			c.suspects.observe(err)
			err = route.observe(op.id, op.durable, began, op.failed(err))
		}
	})
	if !started {
		return none, driver.ErrClosed
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
	select {
	case <-ended: // prefer the result if both are ready
		return result, err
	default:
		return none, route.scope(op.failed(fmt.Errorf("%w: %w", errAbandoned, ctx.Err())))
	}
}
