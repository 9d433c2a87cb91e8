package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/sys/clock"
)

const (
	// sweepPage is how many entries of the index the sweeper reads at a time.
	sweepPage = 5000
	// sweepBatch is how many records it deletes in one proposal, because other writes have to wait for the proposal.
	sweepBatch = 120
	// receiptLife is when the receipt of a store that writes no more is deleted.
	receiptLife = 24 * time.Hour
	// history is how many intervals the sweeper keeps old revisions.
	history = 10
)

// sweeper deletes expired records. Each store has one, but only one of them works. It renews a claim at each interval. Another sweeper
// takes over when the revision of the claim has not changed for an interval.
type sweeper struct {
	store     *Store
	claim     string  // its key
	claimed   int64   // revision of the claim when this sweeper has looked last
	revisions []int64 // of etcd at the last intervals, the newest last
}

// sweep deletes expired records at intervals until the store is closing.
func (s *Store) sweep() {
	w := sweeper{store: s, claim: s.opts.Prefix + claim}
	for clock.Sleep(s.closing, s.opts.SweepInterval) == nil {
		if !s.Connected() {
			continue
		}
		if err := w.work(s.closing); err != nil && s.closing.Err() == nil {
			s.opts.Logger.Warn("expired records were not deleted; the next sweep tries again", zap.Error(err))
		}
	}
}

func (w *sweeper) work(ctx context.Context) error {
	found, err := w.store.get(ctx, w.claim)
	if err != nil {
		return err
	}
	revision := int64(0)
	if len(found.Kvs) > 0 {
		revision = found.Kvs[0].ModRevision
	}
	changed := revision != w.claimed
	w.claimed = revision
	w.revisions = append(w.revisions, found.Header.Revision)
	if drop := len(w.revisions) - history; drop > 0 {
		w.revisions = w.revisions[drop:]
	}
	if changed || len(w.revisions) < 2 {
		return nil
	}
	renewed, err := w.store.txn(ctx, []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(w.claim), "=", revision)}, clientv3.OpPut(w.claim, ""))
	switch {
	case errors.Is(err, rpctypes.ErrNoSpace): // sweep without a claim: it does no harm if several stores do
	case err != nil || !renewed.Succeeded:
		return err
	default:
		w.claimed = renewed.Header.Revision
	}
	now, err := w.time(ctx)
	if err != nil {
		return err
	}
	if err := w.deleteExpired(ctx, now); err != nil {
		return err
	}
	return w.compact(ctx)
}

// time returns the time by which records have expired: the earliest time in the receipts that have changed since the last interval. So
// a node whose clock is ahead does not delete the sessions of all others. It also deletes the receipts of stores that write no more.
func (w *sweeper) time(ctx context.Context) (int64, error) {
	found, err := w.store.get(ctx, w.store.opts.Prefix+receipts, clientv3.WithPrefix())
	if err != nil {
		return 0, err
	}
	now := w.store.opts.Now().UnixMilli()
	for _, receipt := range found.Kvs {
		if receipt.ModRevision > w.revisions[len(w.revisions)-2] {
			now = min(now, timeOf(receipt.Value))
		}
	}
	for _, receipt := range found.Kvs {
		if timeOf(receipt.Value) > now-receiptLife.Milliseconds() {
			continue
		}
		key := string(receipt.Key)
		_, err := w.store.txn(ctx, []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", receipt.ModRevision)}, clientv3.OpDelete(key))
		if err != nil {
			return 0, err
		}
	}
	return now, nil
}

// deleteExpired deletes the records that the index names for all times before now, and these entries of the index.
func (w *sweeper) deleteExpired(ctx context.Context, now int64) error {
	from, end := w.store.opts.Prefix+index, w.store.indexPrefix(now)
	for {
		page, err := w.store.get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(sweepPage), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		ops := make([]clientv3.Op, 0, sweepBatch)
		for i, entry := range page.Kvs {
			ops = append(ops, w.store.deleteIfExpired(string(entry.Key), now))
			if len(ops) < sweepBatch && i < len(page.Kvs)-1 {
				continue
			}
			if _, err := w.store.txn(ctx, nil, ops...); err != nil {
				return err
			}
			ops = ops[:0]
		}
		if !page.More {
			return nil
		}
	}
}

// deleteIfExpired deletes an entry of the index, and its record if it has expired. If the record was renewed, it has another entry.
func (s *Store) deleteIfExpired(entry string, now int64) clientv3.Op {
	record := s.opts.Prefix + records + entry[len(s.indexPrefix(0)):]
	t := threshold(now)
	return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value(record), "<", string(t[:]))},
		[]clientv3.Op{clientv3.OpDelete(record), clientv3.OpDelete(entry)}, []clientv3.Op{clientv3.OpDelete(entry)})
}

// compact removes the revisions that were old ten intervals ago, except those that a Snapshot reads.
func (w *sweeper) compact(ctx context.Context) error {
	if !w.store.opts.Compact || len(w.revisions) < history {
		return nil
	}
	err := w.store.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		revision, err := Removable(ctx, client, w.store.opts.Prefix, w.revisions[0])
		if err != nil {
			return err
		}
		_, err = client.Compact(ctx, revision)
		return err
	})
	if errors.Is(err, rpctypes.ErrCompacted) {
		return nil // another node has removed them
	}
	return err
}
