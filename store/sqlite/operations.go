package sqlite

import (
	"context"
	"errors"
	"fmt"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/concurrency/batch"
	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	var rec store.Record
	err := s.read(ctx, func(r *reader) (err error) {
		rec, err = r.record(key, s.opts.Now().UnixMilli())
		return err
	})
	if errors.Is(err, sqlite3.CORRUPT) {
		rec = store.Record{CAS: unreadable}
	}
	return rec, driver.Wrap(err, "get", key)
}

// GetMany implements store.Store.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil {
		return nil, err
	}
	var records []store.Record
	err := s.read(ctx, func(r *reader) (err error) {
		records, err = r.records(keys, s.opts.Now().UnixMilli())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("get %d records: %w", len(keys), err)
	}
	return records, nil
}

// Put implements store.Store. Every write is fsynced.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	w := s.newWrite(verbPut, key, value, opts.CAS)
	w.ttl = opts.TTL
	cas, err := s.submit(ctx, w)
	return cas, driver.Wrap(err, "put", key)
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	_, err := s.submit(ctx, s.newWrite(verbDelete, key, nil, cas))
	return driver.Wrap(err, "delete", key)
}

// List implements store.Lister.
func (s *Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	return driver.List(r, visit, func(from, to string, limit int) (page driver.Page, err error) {
		err = s.read(ctx, func(r *reader) (err error) {
			page, err = r.recordsFrom(from, to, limit, s.opts.Now().UnixMilli())
			return err
		})
		if errors.Is(err, store.ErrCorrupt) {
			return s.pageByKeys(ctx, from, to, limit)
		}
		return page, err
	})
}

// pageByKeys is like recordsFrom, for a corrupt part of the file.
func (s *Store) pageByKeys(ctx context.Context, from, to string, limit int) (page driver.Page, err error) {
	const sql = "SELECT key FROM records WHERE key >= ?1 AND key < ?2 ORDER BY key LIMIT ?3"
	page.Last, err = s.getEach(ctx, func(key proto.Key, record store.Record, corruption error) {
		if corruption != nil {
			record.Value = nil
		}
		if key != (proto.Key{}) {
			page.Rows = append(page.Rows, driver.Row{Key: key.Wire(), Record: record})
		}
	}, sql, from, to, int64(limit))
	return page, err
}

// getEach visits the live records whose keys sql selects, and returns the last key, or "" if there is none. It reads
// each record individually, so that a corrupt table page does not hide the records on other pages. A corrupt key is
// visited as the zero key.
func (s *Store) getEach(
	ctx context.Context, visit func(key proto.Key, record store.Record, corruption error), sql string, args ...any,
) (last string, err error) {
	var keys []string
	err = s.query(ctx, sql, func(row *sqlite3.Stmt) { keys = append(keys, row.ColumnText(0)) }, args...)
	if err != nil {
		return "", err
	}
	for _, last = range keys {
		key, err := proto.ParseKey(last)
		if err != nil {
			visit(proto.Key{}, store.Record{}, malformed(err))
			continue
		}
		switch record, err := s.Get(ctx, key); {
		case err == nil, errors.Is(err, store.ErrCorrupt):
			visit(key, record, err)
		case !errors.Is(err, store.ErrNotFound): // otherwise it has expired or was deleted in the meantime
			return "", err
		}
	}
	return last, nil
}

// query runs a statement on an idle reader, and calls visit for each row.
func (s *Store) query(ctx context.Context, sql string, visit func(row *sqlite3.Stmt), args ...any) error {
	return s.read(ctx, func(r *reader) error { return query(r.conn, sql, visit, args...) })
}

// read calls do with an idle reader. It maps SQLite errors to store.ErrUnavailable or store.ErrCorrupt.
func (s *Store) read(ctx context.Context, do func(*reader) error) error {
	if err := driver.Usable(ctx, s.open); err != nil {
		return err
	}
	files := s.writer.file
	if err := files.usable(); err != nil {
		return notWritten(err)
	}
	var r *reader
	select {
	case r = <-s.readers:
	case <-ctx.Done():
		return unavailable(ctx.Err())
	case <-s.open.Done():
		return driver.ErrClosed
	}
	defer func() { s.readers <- r }()
	r.conn.SetInterrupt(ctx)
	err := do(r)
	r.conn.SetInterrupt(context.Background())
	if err != nil { // an overwritten file shows up as missing or corrupt records
		if changed := files.check(); errors.Is(changed, errChanged) {
			return notWritten(changed)
		}
	}

	switch {
	case err == nil, errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrCorrupt):
		return err
	case ctx.Err() != nil:
		return unavailable(ctx.Err())
	case errors.Is(err, sqlite3.CORRUPT):
		return malformed(err)
	}
	return unavailable(err)
}

func (s *Store) newWrite(verb verb, key proto.Key, value []byte, cas store.CAS) *write {
	w := s.writes.Get().(*write)
	w.prepare(verb, cas)
	w.key = append(key.AppendPrefix(w.key), key.ID...)
	w.value = append(w.value, value...)
	w.sum = checksum(w.key, w.value)
	return w
}

// submit queues w and waits for its result. The caller must not use w afterwards.
func (s *Store) submit(ctx context.Context, w *write) (store.CAS, error) {
	if err := driver.Usable(ctx, s.open); err != nil {
		return 0, err
	}
	w.pin = store.PinOf(ctx)
	err := s.queue.Submit(ctx, w)
	if errors.Is(err, batch.ErrWithdrawn) || errors.Is(err, batch.ErrInFlight) { // the writer may still use w
		return 0, err
	}
	return s.recycle(w), err
}

// recycle puts a finished write back into the pool, and returns its new CAS.
func (s *Store) recycle(w *write) store.CAS {
	cas := w.newCAS
	w.parts = nil
	if cap(w.value) <= keptBytes {
		s.writes.Put(w)
	}
	return cas
}
