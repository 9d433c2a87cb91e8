package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/sys/clock"
)

const (
	// holds is the part of a key after the prefix. Each running Snapshot has such a key, and reads the revision that wrote the key.
	holds = "snapshot/"
	// holdLife is how long the key stays if the process of the Snapshot dies.
	holdLife = 30 * time.Second
)

// hold makes all stores keep the current revision until release is called. The revision is 0 if etcd takes no writes from this store:
// then a short Snapshot is still possible.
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
	if errors.Is(err, rpctypes.ErrNoSpace) || errors.Is(err, rpctypes.ErrPermissionDenied) {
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
		_ = s.attempt(context.WithoutCancel(ctx), attemptTimeout, func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.Revoke(ctx, lease)
			return err
		})
	}, nil
}

// Removable returns the newest revision, up to the given one, before which no running Snapshot of a store with this prefix reads.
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
