package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"klatch/store"
)

// The etcd client retries a request until its context ends, and then returns only the context's error. The store
// therefore keeps the cause of the latest failure, and adds it to its own timeouts.

// SetCause records why etcd cannot be used, or nil if it can.
func (s *Store) SetCause(err error) {
	if err == nil {
		s.cause.Store(nil)
		return
	}
	s.cause.Store(new(err.Error()))
}

// withCause adds the known cause, if any, to the error of an operation that has timed out.
func (s *Store) withCause(err error) error {
	cause := s.cause.Load()
	if cause == nil || !isAny(err, context.DeadlineExceeded, errUnreachable, store.ErrAmbiguous) {
		return err
	}
	if strings.HasSuffix(err.Error(), *cause) { // it is the error of a batch of reads
		return err
	}
	return fmt.Errorf("%w: %s", err, *cause)
}

// observe is a gRPC interceptor that sees each attempt of the etcd client, and records why it has failed.
func (s *Store) observe(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, conn, opts...)
	failure := status.Convert(err)
	text := strings.TrimPrefix(failure.Message(), "latest balancer error: ")
	switch {
	case err == nil:
		s.SetCause(nil)
	case failure.Code() != codes.Unavailable && failure.Code() != codes.DeadlineExceeded:
	case text == context.DeadlineExceeded.Error():
	case conn.GetState() == connectivity.TransientFailure && !strings.Contains(text, "Error while dialing"):
		s.SetCause(fmt.Errorf("%s: check whether etcd needs etcds://, cacert and a client certificate", text))
	default:
		s.SetCause(errors.New(text))
	}
	return err
}
