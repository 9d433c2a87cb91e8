package postgres

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	return s.reader.Get(ctx, key)
}

// GetMany implements store.Store.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	return s.reader.GetMany(ctx, keys)
}

// selectBatch reads a batch. The inner SELECT hides the number of keys, for which the server would plan the statement
// anew each time. LIMIT makes it look up each key, even if the table was tiny when it made the plan.
const selectBatch = `SELECT position, cas, value
	FROM unnest((SELECT $1::bytea[])) WITH ORDINALITY AS wanted (key, position),
	LATERAL (SELECT cas, value FROM klatch.records WHERE key = wanted.key AND ` + live + ` LIMIT 1) found`

// fetch implements driver.Fetch. A single statement reads one snapshot.
func (s *Store) fetch(ctx context.Context, keys []proto.Key) ([]driver.Result, error) {
	wires := make([][]byte, len(keys))
	results := make([]driver.Result, len(keys))
	for i, key := range keys {
		wires[i] = []byte(key.Wire())
		results[i].Err = store.ErrNotFound
	}
	err := s.query(ctx, 0, func(rows pgx.Rows) error {
		var position int
		var record store.Record
		if err := scan(rows, &record, &position); err != nil {
			return err
		}
		results[position-1] = driver.Result{Record: record}
		return nil
	}, selectBatch, wires)
	return results, err
}

// scan reads the cas and value columns, which follow the others.
func scan(rows pgx.Rows, rec *store.Record, others ...any) error {
	var cas int64
	err := rows.Scan(append(others, &cas, &rec.Value)...)
	rec.CAS = store.CAS(cas)
	return err
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	w := newPut(key, value, opts)
	if err := s.submit(ctx, w); err != nil {
		return 0, fmt.Errorf("put %s: %w", key, err)
	}
	return w.token, nil
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	return driver.Wrap(s.submit(ctx, newDelete(key, cas)), "delete", key)
}

// query calls visit for each result row. The timeout starts anew with each row, because the size of a batch is not
// known in advance. size extends it by the time for that many bytes.
func (s *Store) query(ctx context.Context, size int, visit func(pgx.Rows) error, sql string, args ...any) error {
	if err := driver.Usable(ctx, s.open); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(s.timeoutFor(size), func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	conn, release, err := s.pool.acquireForRead(ctx)
	if err != nil {
		return err
	}
	defer release()
	rows, err := conn.Query(ctx, sql, args...)
	if err != nil {
		return queryFailed(cmp.Or(context.Cause(ctx), err))
	}
	defer rows.Close()
	for err == nil && rows.Next() {
		silence.Reset(s.timeoutFor(size))
		err = visit(rows)
	}
	if err := cmp.Or(err, rows.Err()); err != nil {
		return queryFailed(cmp.Or(context.Cause(ctx), err))
	}
	return nil
}
