package remote

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"klatch/internal/telemetry/outlier"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedding"
)

// hungMember counts the probes of its route, and never replies to the store's transactions.
type hungMember struct {
	pb.KVClient
	probes atomic.Int64
}

func (m *hungMember) Range(context.Context, *pb.RangeRequest, ...grpc.CallOption) (*pb.RangeResponse, error) {
	m.probes.Add(1)
	return &pb.RangeResponse{Header: &pb.ResponseHeader{}}, nil
}

func (*hungMember) Txn(ctx context.Context, _ *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestRouteIsProbedAsSoonAsARequestWaits(t *testing.T) {
	key := proto.NewKey("t", proto.KindDocument, "a")
	for name, request := range map[string]func(context.Context, *Client){
		"read":  func(ctx context.Context, c *Client) { _, _ = c.Get(ctx, key) },
		"write": func(ctx context.Context, c *Client) { _ = c.Delete(ctx, key, store.Any) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewClient(t.TempDir(), &embedding.Peering{}, store.OpenOptions{Logger: zap.NewNop()})
			defer c.Close()
			member := &hungMember{}
			c.Use(&clientv3.Client{KV: clientv3.NewKVFromKVClient(member, nil)}, func() <-chan struct{} { return nil })
			defer c.Use(nil, nil)
			wantProbes := func(when string, period time.Duration, want int64) {
				member.probes.Store(0)
				time.Sleep(period)
				synctest.Wait()
				if got := member.probes.Load(); got != want {
					t.Errorf("%s a %s: got %d probes in %v, want %d", when, name, got, period, want)
				}
			}

			wantProbes("before", 2*time.Second, 0)
			go request(t.Context(), c)
			wantProbes("during", outlier.Interval, 1)
			time.Sleep(10 * time.Second)
			wantProbes("long after", 2*time.Second, 0)
		})
	}
}
