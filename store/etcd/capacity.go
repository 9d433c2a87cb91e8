package etcd

import (
	"context"
	"math"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Capacity implements store.Bounded. It returns the unused part of etcd's quota, because overwritten records take up
// space until the next compaction. Capacity is unbounded if etcd does not report its quota, either because it predates
// 3.6 or because the user lacks permission.
func (r *remote) Capacity(ctx context.Context) (int64, error) {
	var status *etcdserverpb.StatusResponse
	err := r.attempt(ctx, operationTimeout, func(ctx context.Context, client *clientv3.Client) (err error) {
		status, err = etcdserverpb.NewMaintenanceClient(client.ActiveConnection()).
			Status(ctx, &etcdserverpb.StatusRequest{})
		return err
	})
	if err != nil || status.DbSizeQuota <= 0 {
		return math.MaxInt64, nil
	}
	return max(0, status.DbSizeQuota-status.DbSizeInUse), nil
}
