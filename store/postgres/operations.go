package postgres

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"klatch/internal/storage/driver"
	"klatch/proto"
	"klatch/store"
)

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	rec := store.Record{CAS: store.Absent}
	err := s.query(ctx, 0, func(rows pgx.Rows) error { return scan(rows, &rec) },
		`SELECT cas, value FROM klatch.records WHERE key = $1 AND `+live, []byte(key.Wire()))
	if err == nil && rec.CAS == store.Absent {
		err = store.ErrNotFound
	}
	if err != nil {
		return store.Record{}, fmt.Errorf("get %s: %w", key, err)
	}
	return rec, nil
}

// GetMany implements store.Store. A single statement reads one snapshot.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil {
		return nil, err
	}
	wires := make([][]byte, len(keys))
	records := make([]store.Record, len(keys))
	for i, key := range keys {
		wires[i] = []byte(key.Wire())
		records[i].CAS = store.Absent
	}
	err := s.query(ctx, store.MaxValueBytes, func(rows pgx.Rows) error {
		var position int
		var record store.Record
		if err := scan(rows, &record, &position); err != nil {
			return err
		}
		records[position-1] = record
		return nil
	}, `SELECT position, cas, value FROM unnest($1::bytea[]) WITH ORDINALITY AS wanted (key, position)
		JOIN klatch.records USING (key) WHERE `+live, wires)
	if err != nil {
		return nil, fmt.Errorf("get %d records: %w", len(keys), err)
	}
	return records, nil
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

// query calls visit for each result row. size is the maximum result size in bytes, which extends the timeout.
func (s *Store) query(ctx context.Context, size int, visit func(pgx.Rows) error, sql string, args ...any) error {
	if err := driver.Usable(ctx, s.open); err != nil {
		return err
	}
	ctx, cancel := s.limit(ctx, size)
	defer cancel()
	conn, err := s.dialer.acquire(ctx, s.reads)
	if err != nil {
		return err
	}
	defer conn.Release()
	rows, err := conn.Query(ctx, sql, args...)
	if err != nil {
		return unavailable(err)
	}
	defer rows.Close()
	for err == nil && rows.Next() {
		err = visit(rows)
	}
	if err := cmp.Or(err, rows.Err()); err != nil {
		return unavailable(err)
	}
	return nil
}
