package embedded

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"klatch/internal/clock"
	"klatch/store/internal/remote"
)

const (
	// changeLock is the key prefix of the lock that serializes membership changes. Two nodes joining concurrently would
	// deadlock.
	changeLock = "klatch/members"
	// changeLockSeconds is the TTL of the lock's lease.
	changeLockSeconds = 5
	// changeTimeout bounds both lock acquisition and a single change. A client's endpoints may leave in the meantime,
	// and Raft silently drops proposals during a leader change. After a timeout, the caller rereads the membership.
	changeTimeout = 3 * time.Second
	// departedPrefix, followed by a member ID, records that the member shut down gracefully but is still a member.
	departedPrefix = "klatch/departed/"
)

// exclusively calls change while holding the membership lock. It fails if the lock is not acquired within
// changeTimeout.
func exclusively(ctx context.Context, client *clientv3.Client, change func(context.Context) error) error {
	locking, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	lease, err := client.Grant(locking, changeLockSeconds)
	if err != nil {
		return fmt.Errorf("lock the members of the store: %w", err)
	}
	defer unlock(ctx, client, lease.ID)
	session, err := concurrency.NewSession(client, concurrency.WithContext(ctx), concurrency.WithLease(lease.ID))
	if err != nil {
		return fmt.Errorf("lock the members of the store: %w", err)
	}
	defer session.Orphan()
	if err := lock(locking, client, lease.ID); err != nil {
		return fmt.Errorf("lock the members of the store: %w", err)
	}
	return change(session.Ctx()) // canceled if the lock is lost
}

// lock waits until the key of this lease is the oldest one under changeLock. It interoperates with concurrency.Mutex,
// which cannot be used here: after a timeout it unlocks without a deadline, and hangs if the store has no quorum.
func lock(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) error {
	key := fmt.Sprintf("%s/%x", changeLock, lease)
	if _, err := client.Put(ctx, key, "", clientv3.WithLease(lease)); err != nil {
		return err
	}
	for {
		oldest, err := client.Get(ctx, changeLock+"/", clientv3.WithFirstCreate()...)
		if err != nil || len(oldest.Kvs) > 0 && string(oldest.Kvs[0].Key) == key {
			return err
		}
		if err := clock.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// unlock releases the lock or leaves its queue, even if ctx is done. On failure, the lease is left to expire.
func unlock(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = client.Revoke(ctx, lease)
}

// apply performs one membership change. It is idempotent. The caller must hold the lock. For a leadership transfer,
// client must be connected to the leader.
func apply(ctx context.Context, client *clientv3.Client, next step) (err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	switch {
	case next.promote != 0:
		_, err = client.MemberPromote(ctx, next.promote)
	case next.transfer != 0:
		_, err = client.MoveLeader(ctx, next.transfer)
	case next.depart != 0:
		_, err = client.Put(ctx, departedKey(next.depart), "")
	case next.remove != 0:
		if _, err = client.MemberRemove(ctx, next.remove); err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
			return err
		}
		// etcd syncs its commit index only together with the next entry. Once this write is acknowledged, a quorum
		// of the remaining voters knows of the removal even after a crash, and never waits for the removed member.
		_, err = client.Delete(ctx, departedKey(next.remove))
	}
	return err
}

func departedKey(id uint64) string { return departedPrefix + strconv.FormatUint(id, 16) }

// readDepartures returns the revision of each departure record, keyed by member ID.
func readDepartures(ctx context.Context, client *clientv3.Client, opts ...clientv3.OpOption) (map[uint64]int64, error) {
	found, err := client.Get(ctx, departedPrefix, append(opts, clientv3.WithPrefix())...)
	if err != nil {
		return nil, err
	}
	departures := map[uint64]int64{}
	for _, record := range found.Kvs {
		if id, err := strconv.ParseUint(strings.TrimPrefix(string(record.Key), departedPrefix), 16, 64); err == nil {
			departures[id] = record.ModRevision
		}
	}
	return departures, nil
}

// revokeDeparture deletes the record of a member that has returned, unless the member has departed again.
func revokeDeparture(ctx context.Context, client *clientv3.Client, id uint64, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, remote.StateTimeout)
	defer cancel()
	key := departedKey(id)
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	_, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpDelete(key)).Commit()
	return err
}
