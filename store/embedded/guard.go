package embedded

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
)

// guard makes a call to the member in a goroutine of its own. It returns errMemberFailed if the member fails first.
//
// Every call that takes a lock of etcd needs this. A member that fails never frees its locks, see survive. The caller would wait for
// ever, and could not go on with the members of other nodes.
func guard[T any](m *member, call func() (T, error)) (T, error) {
	var result, zero T
	done := make(chan error, 1)
	go func() {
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
	}
}

// do is guard for a call without a result.
func (m *member) do(call func() error) error {
	_, err := guard(m, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

// newClient returns a client that calls the member without a network. It guards all calls that package etcd makes.
func (m *member) newClient() *clientv3.Client {
	client := v3client.New(m.etcd.Server)
	client.KV = clientv3.NewKVFromKVClient(guardedKV{adapter.KvServerToKvClient(v3rpc.NewQuotaKVServer(m.etcd.Server)), m}, client)
	client.Lease = guardedLease{client.Lease, m}
	return client
}

type guardedKV struct {
	pb.KVClient
	member *member
}

// Range implements pb.KVClient.
func (g guardedKV) Range(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	return guard(g.member, func() (*pb.RangeResponse, error) { return g.KVClient.Range(ctx, r) })
}

// Put implements pb.KVClient.
func (g guardedKV) Put(ctx context.Context, r *pb.PutRequest, _ ...grpc.CallOption) (*pb.PutResponse, error) {
	return guard(g.member, func() (*pb.PutResponse, error) { return g.KVClient.Put(ctx, r) })
}

// DeleteRange implements pb.KVClient.
func (g guardedKV) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest, _ ...grpc.CallOption) (*pb.DeleteRangeResponse, error) {
	return guard(g.member, func() (*pb.DeleteRangeResponse, error) { return g.KVClient.DeleteRange(ctx, r) })
}

// Txn implements pb.KVClient.
func (g guardedKV) Txn(ctx context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	return guard(g.member, func() (*pb.TxnResponse, error) { return g.KVClient.Txn(ctx, r) })
}

// Compact implements pb.KVClient.
func (g guardedKV) Compact(ctx context.Context, r *pb.CompactionRequest, _ ...grpc.CallOption) (*pb.CompactionResponse, error) {
	return guard(g.member, func() (*pb.CompactionResponse, error) { return g.KVClient.Compact(ctx, r) })
}

// guardedLease need not guard renewals: they use a stream, which has a goroutine of its own.
type guardedLease struct {
	clientv3.Lease
	member *member
}

// Grant implements clientv3.Lease.
func (g guardedLease) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	return guard(g.member, func() (*clientv3.LeaseGrantResponse, error) { return g.Lease.Grant(ctx, ttl) })
}

// Revoke implements clientv3.Lease.
func (g guardedLease) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return guard(g.member, func() (*clientv3.LeaseRevokeResponse, error) { return g.Lease.Revoke(ctx, id) })
}
