package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
)

const (
	// sweepPage is the number of index entries read at a time.
	sweepPage = 5000
	// sweepBatch limits the records deleted per proposal, because other writes wait behind it.
	sweepBatch = 120
	// receiptLife is how long the receipt of an idle store is kept.
	receiptLife = 24 * time.Hour
	// history is the number of sweep intervals for which old revisions are retained.
	history = 10
	// crowded is the share of etcd's quota from which they are retained for only one interval. Ten minutes of 100
	// writes of 100 KB a second would be three times the default quota.
	crowded = 0.25
	// nearlyFull is the share of the capacity from which expired records do not wait for the end of their bucket.
	// Obsolete index entries are then pruned too. From the same share, nodes shorten the sessions of new guests.
	nearlyFull = 0.6
)

// sweeper deletes expired records. Every store runs one, but only the holder of the claim is active. The holder renews
// the claim every interval; another sweeper takes over once the claim's revision has not changed for an interval.
type sweeper struct {
	store     *Store
	claim     string  // key of the claim
	claimed   int64   // last observed revision of the claim
	revisions []int64 // etcd's revision at recent intervals, oldest first
	pruneFrom string  // where pruneIndex continues, or empty once it has finished
	denial    denial
}

// sweep periodically deletes expired records until the store is closed.
func (s *Store) sweep() {
	w := sweeper{store: s, claim: s.opts.Prefix + claim, pruneFrom: s.opts.Prefix + index}
	for clock.Sleep(s.closing, s.opts.SweepInterval) == nil {
		if !s.Connected() {
			continue
		}
		if err := w.work(s.closing); err != nil && s.closing.Err() == nil {
			s.opts.Logger.Warn("failed to delete expired records; retrying at the next sweep", zap.Error(err))
		}
	}
}

func (w *sweeper) work(ctx context.Context) error {
	found, err := w.store.get(ctx, w.claim)
	if err != nil {
		return err
	}
	revision := first(found.Kvs).GetModRevision()
	changed := revision != w.claimed
	w.claimed = revision
	w.revisions = append(w.revisions, found.Header.Revision)
	if len(w.revisions) > history {
		w.revisions = w.revisions[1:]
	}
	if changed || len(w.revisions) < 2 {
		w.store.opts.Problems.Set(health.CompactionDenied, "") // the holder of the claim reports it
		return nil
	}
	renewed, err := w.store.txn(ctx, []clientv3.Cmp{hasRevision(w.claim, revision)}, clientv3.OpPut(w.claim, ""))
	switch {
	case errors.Is(err, rpctypes.ErrNoSpace): // sweep without the claim; concurrent sweeps are harmless
	case err != nil || !renewed.Succeeded:
		return err
	default:
		w.claimed = renewed.Header.Revision
	}
	now, err := w.time(ctx)
	if err != nil {
		return err
	}
	fullness, _ := w.store.opts.Fullness(ctx) // 0 if this user may not ask
	if err := w.deleteExpired(ctx, now, fullness); err != nil {
		return err
	}
	if err := w.compact(ctx); err != nil || fullness < nearlyFull {
		return err
	}
	return w.pruneIndex(ctx)
}

// time returns the expiry cutoff: the earliest timestamp among the receipts updated since the last interval. This keeps
// a node with a fast clock from deleting the other nodes' sessions. It also deletes the receipts of idle stores.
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
		_, err := w.store.txn(ctx, []clientv3.Cmp{hasRevision(key, receipt.ModRevision)}, clientv3.OpDelete(key))
		if err != nil {
			return 0, err
		}
	}
	return now, nil
}

// deleteExpired deletes the index entries of all buckets before now, along with their expired records.
//
// In a nearly full store, it also checks the current bucket, at the price of visiting its entries at every sweep. After
// a logout of everyone, tombstones that last a minute would otherwise keep logins out for a quarter of an hour.
func (w *sweeper) deleteExpired(ctx context.Context, now int64, fullness float64) (err error) {
	from, end := w.store.opts.Prefix+index, w.store.indexPrefix(now)
	if fullness >= nearlyFull {
		end = w.store.indexPrefix(now + indexSpan.Milliseconds())
	}
	sweep := func(entry string) clientv3.Op { return w.store.deleteIfExpired(entry, now) }
	for from != "" && err == nil {
		from, err = w.applyToPage(ctx, from, end, sweep)
	}
	return err
}

// pruneIndex deletes the obsolete entries that no pruner has seen. 0.1.0 left one for nearly every save, and they could
// keep a store full for weeks after the upgrade. A sweeper makes one pass, for half an interval at a time.
func (w *sweeper) pruneIndex(ctx context.Context) (err error) {
	prefix := w.store.opts.Prefix + index
	prune := func(entry string) clientv3.Op {
		bucket := int64(binary.BigEndian.Uint32([]byte(entry[len(prefix):])))
		return w.store.deleteIfObsolete(w.store.recordOf(entry), bucket*indexSpan.Milliseconds())
	}
	began := time.Now()
	for w.pruneFrom != "" && err == nil && time.Since(began) < w.store.opts.SweepInterval/2 {
		w.pruneFrom, err = w.applyToPage(ctx, w.pruneFrom, clientv3.GetPrefixRangeEnd(prefix), prune)
	}
	return err
}

// applyToPage applies op to the first index entries in [from, end). It returns where to continue, or "" at the end.
func (w *sweeper) applyToPage(ctx context.Context, from, end string, op func(string) clientv3.Op) (string, error) {
	page, err := w.store.get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(sweepPage), clientv3.WithKeysOnly())
	if err != nil {
		return from, err
	}
	for entries := range slices.Chunk(page.Kvs, sweepBatch) {
		var ops []clientv3.Op
		for _, entry := range entries {
			ops = append(ops, op(string(entry.Key)))
		}
		if _, err := w.store.txn(ctx, nil, ops...); err != nil {
			return from, err
		}
	}
	if !page.More {
		return "", nil
	}
	return string(page.Kvs[len(page.Kvs)-1].Key) + "\x00", nil
}

// recordOf returns the key of an index entry's record.
func (s *Store) recordOf(entry string) string {
	return s.opts.Prefix + records + entry[len(s.indexPrefix(0)):]
}

// deleteIfExpired deletes an index entry and its record, if that has expired. The entry of a past bucket is deleted in
// any case, because a renewed record has a later one.
func (s *Store) deleteIfExpired(entry string, now int64) clientv3.Op {
	record := s.recordOf(entry)
	var otherwise []clientv3.Op
	if entry < s.indexPrefix(now) {
		otherwise = append(otherwise, clientv3.OpDelete(entry))
	}
	return clientv3.OpTxn([]clientv3.Cmp{isExpired(record, now)},
		[]clientv3.Op{clientv3.OpDelete(record), clientv3.OpDelete(entry)}, otherwise)
}

// compact discards old revisions, except those held by a Snapshot.
func (w *sweeper) compact(ctx context.Context) error {
	if !w.store.opts.Compact {
		return nil
	}
	oldest := w.revisions[0]
	if fullness, _ := w.store.fullness(ctx); fullness >= crowded { // 0 if this user may not ask
		oldest = w.revisions[len(w.revisions)-2]
	} else if len(w.revisions) < history {
		return nil
	}
	err := w.store.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		revision, err := Removable(ctx, client, w.store.opts.Prefix, oldest)
		if err != nil {
			return err
		}
		_, err = client.Compact(ctx, revision)
		return err
	})
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		return w.reportDenial(ctx)
	}
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) { // or another node has compacted already
		return err
	}
	w.store.opts.Problems.Set(health.CompactionDenied, "")
	return nil
}
