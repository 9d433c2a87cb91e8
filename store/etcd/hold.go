package etcd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/clock"
)

const (
	// holds is the key prefix for snapshot holds. Each running Snapshot writes one such key and reads at that key's
	// revision.
	holds = "snapshot/"
	// holdLife is the lease TTL that releases a hold if its process dies.
	holdLife = 30 * time.Second
)

// hold protects the current revision from compaction by any store until release is called. It returns revision 0 if
// etcd rejects this store's writes, so that a short Snapshot is still possible.
func (s *Store) hold(ctx context.Context) (revision int64, release func(), err error) {
	var lease clientv3.LeaseID
	err = s.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		granted, err := client.Grant(ctx, int64(holdLife/time.Second))
		if err != nil {
			return err
		}
		lease = granted.ID
		put, err := client.Put(ctx, fmt.Sprintf("%s%s%x", s.opts.Prefix, holds, lease), "", clientv3.WithLease(lease))
		if err == nil {
			revision = put.Header.Revision
		}
		return err
	})
	if isAny(err, rpctypes.ErrNoSpace, rpctypes.ErrPermissionDenied) {
		return 0, func() {}, nil
	}
	if err != nil {
		return 0, nil, err
	}
	renewing, stop := context.WithCancel(ctx)
	var renewal sync.WaitGroup
	renewal.Go(func() {
		for clock.Sleep(renewing, holdLife/4) == nil {
			_ = s.retry(renewing, func(ctx context.Context, client *clientv3.Client) error {
				_, err := client.KeepAliveOnce(ctx, lease)
				return err
			})
		}
	})
	return revision, func() {
		stop()
		renewal.Wait()
		ctx := context.WithoutCancel(ctx)
		_ = s.attempt(ctx, attemptTimeout, func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.Revoke(ctx, lease)
			return err
		})
	}, nil
}

// Removable returns the highest revision, up to the given one, to which etcd can be compacted without breaking a
// running Snapshot under prefix.
func Removable(ctx context.Context, client *clientv3.Client, prefix string, revision int64) (int64, error) {
	found, err := client.Get(ctx, prefix+holds, clientv3.WithPrefix())
	if err != nil {
		return 0, err
	}
	for _, key := range found.Kvs {
		revision = min(revision, key.ModRevision)
	}
	return revision, nil
}
