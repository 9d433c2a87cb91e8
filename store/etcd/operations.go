package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

// Key namespaces under the prefix.
const (
	records  = "r/"
	index    = "e/"
	receipts = "w/"
	claim    = "sweep"
)

func (s *Store) recordKey(key proto.Key) string { return s.opts.Prefix + records + key.Wire() }

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, err := s.reader.Get(ctx, key)
	return record, s.withCause(err)
}

// GetMany implements store.Store.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	records, err := s.reader.GetMany(ctx, keys)
	return records, s.withCause(err)
}

// fetch implements driver.Fetch. etcd limits the size of a transaction, so fetch may send several. They all read the
// revision of the first.
func (s *Store) fetch(ctx context.Context, keys []proto.Key) ([]driver.Result, error) {
	results := make([]driver.Result, 0, len(keys))
	now := s.cutoff()
	var revision int64
	for chunk := range slices.Chunk(keys, driver.MaxBatchKeys) {
		gets := make([]clientv3.Op, len(chunk))
		for i, key := range chunk {
			gets[i] = clientv3.OpGet(s.recordKey(key), clientv3.WithRev(revision))
		}
		reply, err := s.txn(ctx, nil, gets...)
		if err != nil {
			return nil, err
		}
		revision = cmp.Or(revision, reply.Header.Revision)
		for _, response := range reply.Responses {
			results = append(results, s.resultOf(first(response.GetResponseRange().Kvs), now))
		}
	}
	return results, nil
}

// cutoff returns the time up to which deadlines have passed by all clocks, in Unix milliseconds.
func (s *Store) cutoff() int64 {
	earliest, _ := s.opts.Clocks()
	return max(earliest.UnixMilli(), 0)
}

// resultOf decodes a record, which is nil if it is missing, and caches its deadline.
func (s *Store) resultOf(kv *mvccpb.KeyValue, now int64) driver.Result {
	if !live(kv, now) {
		return driver.Result{Err: store.ErrNotFound}
	}
	record, err := decode(kv)
	if err == nil {
		s.deadlines.add(string(kv.Key), record.CAS, timeOf(kv.Value))
	}
	return driver.Result{Record: record, Err: err}
}

// Put implements store.Store. PutOptions.Durability has no effect, because etcd acknowledges a write only once a quorum
// has persisted it.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	change := store.Change{Verb: store.Put, Key: key, Value: value, PutOptions: opts}
	revision, err := s.submit(ctx, s.newWrite(ctx, true, change))
	return revision, driver.Wrap(err, "put", key)
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	change := store.Change{Verb: store.Delete, Key: key, PutOptions: store.PutOptions{CAS: cas}}
	_, err := s.submit(ctx, s.newWrite(ctx, true, change))
	return driver.Wrap(err, "delete", key)
}

// Transact implements store.Store.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil {
		return nil, err
	}
	revision, err := s.submit(ctx, s.newWrite(ctx, false, changes...))
	if errors.Is(err, store.ErrNotFound) {
		err = store.ErrConflict
	}
	if err != nil {
		return nil, fmt.Errorf("change %d records: %w", len(changes), err)
	}
	tokens := make([]store.CAS, len(changes))
	for i, c := range changes {
		if c.Verb == store.Put {
			tokens[i] = revision
		}
	}
	return tokens, nil
}

// submit queues w and waits for its result.
func (s *Store) submit(ctx context.Context, w *write) (store.CAS, error) {
	if err := driver.Usable(ctx, s.closing); err != nil {
		return 0, err
	}
	if err := s.queue.Submit(ctx, w); err != nil {
		return 0, s.withCause(err)
	}
	return store.CAS(w.revision), nil
}

// Count implements store.Counter.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (int, error) {
	found, err := s.get(ctx, s.recordKey(prefix), clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, fmt.Errorf("count %s: %w", prefix, err)
	}
	return int(found.Count), nil
}

// List implements store.Lister.
func (s *Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	prefix := r.Prefix
	if err := store.CheckPrefix(prefix); err != nil {
		return err
	}
	stopped := false
	start := s.opts.Prefix + records
	w := newWindow(start + prefix.Wire())
	if !w.seek(start + string(prefix.AppendPrefix(nil)) + r.From) {
		return nil
	}
	err := s.pages(ctx, w, r.Expect, 0, func(key proto.Key, kv *mvccpb.KeyValue) error {
		rec, err := decode(kv)
		if err != nil {
			rec.Value = nil
		}
		err = visit(key, rec)
		stopped = err != nil
		return err
	})
	if err != nil && !stopped {
		return fmt.Errorf("list %s: %w", prefix, err)
	}
	return err
}

// Snapshot implements store.Snapshotter. It reads at a single revision, which is protected from compaction until it
// returns.
func (s *Store) Snapshot(ctx context.Context, visit func(key proto.Key, value []byte, expires time.Time) error) error {
	revision, release, err := s.hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	var corrupt error
	err = s.pages(ctx, newWindow(s.opts.Prefix+records), 0, revision, func(key proto.Key, kv *mvccpb.KeyValue) error {
		rec, err := decode(kv)
		if err != nil {
			corrupt = errors.Join(corrupt, fmt.Errorf("%s: %w", key, err))
			return nil
		}
		return visit(key, rec.Value, expires(kv))
	})
	if errors.Is(err, rpctypes.ErrCompacted) {
		err = fmt.Errorf("etcd compacted the snapshot's revision before all records were read: "+
			"retry under a lighter write load: %w", err)
	}
	return errors.Join(err, corrupt)
}

const (
	// pageBytes is the target page size, estimated from the size of the preceding records.
	pageBytes = 1 << 20
	// maxPage is the maximum number of records per page.
	maxPage = 1000
)

// pages visits the live records of a listing as of revision. If revision is 0, each page is read at the latest
// revision. expect is store.Range.Expect.
func (s *Store) pages(
	ctx context.Context, w *window, expect int, revision int64, visit func(proto.Key, *mvccpb.KeyValue) error,
) error {
	start := s.opts.Prefix + records
	now := s.cutoff()
	limit := 64
	listed := 0
	for more := true; more; {
		page, err := s.get(ctx, w.from, clientv3.WithRange(w.end()),
			clientv3.WithLimit(int64(driver.PageLimit(expect, listed, limit))), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		bytes := 1
		for _, kv := range page.Kvs {
			bytes += len(kv.Value)
			key, err := proto.ParseKey(string(kv.Key[len(start):]))
			if err != nil || !live(kv, now) {
				continue
			}
			if err := visit(key, kv); err != nil {
				return err
			}
		}
		more = w.advance(page)
		if len(page.Kvs) > 0 {
			limit = min(2*limit, maxPage, 1+len(page.Kvs)*pageBytes/bytes)
			listed += len(page.Kvs)
		}
	}
	return nil
}
