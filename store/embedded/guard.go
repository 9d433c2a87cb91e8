package embedded

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"

	"klatch/store"
)

// guard runs call in a separate goroutine. It returns errMemberFailed if the member fails first.
//
// Every call that takes an etcd lock must be guarded. A failed member never releases its locks (see interceptFatal), so
// the caller would block forever instead of failing over to other members.
func guard[T any](m *member, call func() (T, error)) (T, error) {
	return guardContext(context.Background(), m, call)
}

// callTimeout bounds calls that only read local member state.
const callTimeout = time.Second

// maxAbandoned limits the calls that remain blocked in a member after their callers have returned.
const maxAbandoned = 4096

var errMemberHangs = fmt.Errorf("%w: the member of this node hangs: check its disk", store.ErrUnavailable)

// guardContext is like guard but also returns when ctx is done. etcd holds its locks during disk writes, and calls
// waiting for them ignore their context. An abandoned call may still take effect later.
func guardContext[T any](ctx context.Context, m *member, call func() (T, error)) (T, error) {
	var result, zero T
	if ctx.Done() != nil && m.abandoned.Load() >= maxAbandoned {
		return zero, errMemberHangs
	}
	done := make(chan error, 1)
	var left atomic.Bool // the call or its caller has returned
	go func() {
		defer func() {
			if left.Swap(true) {
				m.abandoned.Add(-1)
			}
		}()
		defer func() {
			if cause := recover(); cause != nil { // etcd panics if its server has just stopped
				done <- fmt.Errorf("panic in etcd: %v", cause)
			}
		}()
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-m.failed:
		return zero, errMemberFailed
	case <-ctx.Done():
		if left.Swap(true) {
			err := <-done
			return result, err
		}
		m.abandoned.Add(1)
		return zero, ctx.Err()
	}
}

// do is guard for a call without a result.
func (m *member) do(call func() error) error {
	_, err := guard(m, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

// newClient returns an in-process client of the member. All calls that package etcd makes are guarded.
func (m *member) newClient() *clientv3.Client {
	client := v3client.New(m.etcd.Server)
	client.KV = clientv3.NewKVFromKVClient(
		guardedKV{adapter.KvServerToKvClient(v3rpc.NewQuotaKVServer(m.etcd.Server)), m}, client)
	client.Lease = guardedLease{client.Lease, m}
	return client
}

type guardedKV struct {
	pb.KVClient
	member *member
}

// Range implements pb.KVClient.
func (g guardedKV) Range(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	return guardContext(ctx, g.member, func() (*pb.RangeResponse, error) { return g.KVClient.Range(ctx, r) })
}

// Put implements pb.KVClient.
func (g guardedKV) Put(ctx context.Context, r *pb.PutRequest, _ ...grpc.CallOption) (*pb.PutResponse, error) {
	return guardContext(ctx, g.member, func() (*pb.PutResponse, error) { return g.KVClient.Put(ctx, r) })
}

// DeleteRange implements pb.KVClient.
func (g guardedKV) DeleteRange(
	ctx context.Context, r *pb.DeleteRangeRequest, _ ...grpc.CallOption,
) (*pb.DeleteRangeResponse, error) {
	return guardContext(ctx, g.member, func() (*pb.DeleteRangeResponse, error) {
		return g.KVClient.DeleteRange(ctx, r)
	})
}

// Txn implements pb.KVClient.
func (g guardedKV) Txn(ctx context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	return guardContext(ctx, g.member, func() (*pb.TxnResponse, error) { return g.KVClient.Txn(ctx, r) })
}

// Compact implements pb.KVClient.
func (g guardedKV) Compact(
	ctx context.Context, r *pb.CompactionRequest, _ ...grpc.CallOption,
) (*pb.CompactionResponse, error) {
	return guardContext(ctx, g.member, func() (*pb.CompactionResponse, error) { return g.KVClient.Compact(ctx, r) })
}

// guardedLease guards Grant and Revoke. Renewals need no guard: they use a stream with its own goroutine.
type guardedLease struct {
	clientv3.Lease
	member *member
}

// Grant implements clientv3.Lease.
func (g guardedLease) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	return guardContext(ctx, g.member, func() (*clientv3.LeaseGrantResponse, error) { return g.Lease.Grant(ctx, ttl) })
}

// Revoke implements clientv3.Lease.
func (g guardedLease) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return guardContext(ctx, g.member, func() (*clientv3.LeaseRevokeResponse, error) { return g.Lease.Revoke(ctx, id) })
}
