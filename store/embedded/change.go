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

	"klatch/internal/sys/clock"
	"klatch/store/internal/remote"
)

const (
	// changeLock is the prefix of the lock that a node holds while it changes the members. If two nodes joined at once, each would wait
	// for the other.
	changeLock = "klatch/members"
	// changeLockSeconds is how long the lock stays if its holder dies.
	changeLockSeconds = 5
	// changeTimeout limits the wait for the lock, and one change. The members that a client uses may leave meanwhile,
	// and Raft silently drops a proposal during a leader change. The caller then looks at the members again.
	changeTimeout = 3 * time.Second
	// departedPrefix is followed by the ID of a member that has stopped gracefully and kept its seat.
	departedPrefix = "klatch/departed/"
)

// exclusively calls change while no other node changes the members. It fails if it does not get the lock within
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
	return change(session.Ctx()) // it ends if the lock is lost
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

// unlock releases the lock, or leaves its queue, also after ctx has ended. If that fails, the lease expires.
func unlock(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = client.Revoke(ctx, lease)
}

// apply makes one change of the members. It may be repeated. The caller holds the lock. For a transfer, client must be
// connected to the leader.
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

// readDepartures returns the revision of each departure record by the ID of its member.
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
