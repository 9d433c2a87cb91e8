package sqlite

import (
	"context"
	"errors"
	"fmt"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/sys/batch"
	"klatch/proto"
	"klatch/store"
)

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	var rec store.Record
	err := s.read(ctx, func(r *reader) error {
		r.key = append(key.AppendPrefix(r.key[:0]), key.ID...)
		found := false
		var err error
		rec, found, err = r.record(s.opts.Now().UnixMilli())
		if err == nil && !found {
			return store.ErrNotFound
		}
		return err
	})
	if errors.Is(err, sqlite3.CORRUPT) {
		rec = store.Record{CAS: unreadable}
	}
	if err != nil {
		return rec, fmt.Errorf("get %s: %w", key, err)
	}
	return rec, nil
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

// Put implements store.Store. PutOptions.Durable has no effect, because every write is fsynced unless it is Volatile.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	w := s.newWrite(verbPut, key, value, opts.CAS)
	w.ttl, w.volatile = opts.TTL, opts.Volatile
	cas, err := s.submit(ctx, w)
	if err != nil {
		return 0, fmt.Errorf("put %s: %w", key, err)
	}
	return cas, nil
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	if _, err := s.submit(ctx, s.newWrite(verbDelete, key, nil, cas)); err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	return nil
}

// List implements store.Lister. It visits records in key order. It reads page by page, so it may miss concurrent
// writes.
func (s *Store) List(ctx context.Context, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	if prefix.Tenant == "" || prefix.Kind == 0 {
		return fmt.Errorf("%w: list %s: the prefix lacks a tenant or a kind", store.ErrInvalid, prefix)
	}
	idAt := len(prefix.AppendPrefix(nil))
	from := prefix.Wire()
	to := successor(from)
	for more := true; more; {
		var page []listed
		err := s.read(ctx, func(r *reader) (err error) {
			page, more, err = r.recordsFrom(from, to, s.opts.Now().UnixMilli())
			return err
		})
		if errors.Is(err, store.ErrCorrupt) {
			page, more, err = s.pageByKeys(ctx, from, to)
		}
		if err != nil {
			return fmt.Errorf("list %s: %w", prefix, err)
		}
		for _, l := range page {
			// No connection is held here, so visit may use the store.
			key := proto.Key{Tenant: prefix.Tenant, Kind: prefix.Kind, ID: l.wire[idAt:]}
			if err := visit(key, l.record); err != nil {
				return err
			}
			from = l.wire + "\x00" // the next possible key
		}
	}
	return nil
}

// pageByKeys is like recordsFrom, but reads each record individually, so that corruption in one part of the file does
// not hide the rest.
func (s *Store) pageByKeys(ctx context.Context, from, to string) (page []listed, more bool, err error) {
	for more = true; more && len(page) == 0; {
		var keys []string
		err = s.read(ctx, func(r *reader) (err error) {
			const sql = "SELECT key FROM records WHERE key >= ?1 AND key < ?2 ORDER BY key LIMIT ?3"
			keys, err = texts(r.conn, sql, from, to, pageRecords)
			return err
		})
		if err != nil {
			return nil, false, err
		}
		for _, wire := range keys {
			if page, err = s.appendListed(ctx, page, wire); err != nil {
				return nil, false, err
			}
			from = wire + "\x00"
		}
		more = len(keys) == pageRecords
	}
	return page, more, nil
}

// appendListed adds the record to the page, if it is live.
func (s *Store) appendListed(ctx context.Context, page []listed, wire string) ([]listed, error) {
	key, err := proto.ParseKey(wire)
	if err != nil {
		return page, nil // the key itself is corrupt
	}
	record, err := s.Get(ctx, key)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return page, nil
	case errors.Is(err, store.ErrCorrupt):
		record.Value, err = nil, nil
	}
	return append(page, listed{wire, record}), err
}

// successor returns the smallest string greater than all strings with this prefix. prefix must contain a byte other
// than 0xff, which the slash in a key prefix guarantees.
func successor(prefix string) string {
	last := len(prefix) - 1
	for prefix[last] == 0xff {
		last--
	}
	return prefix[:last] + string([]byte{prefix[last] + 1})
}

// read calls do with an idle reader. It maps SQLite errors to store.ErrUnavailable or store.ErrCorrupt.
func (s *Store) read(ctx context.Context, do func(*reader) error) error {
	if err := s.usable(ctx); err != nil {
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
	case <-s.closing:
		return errClosed
	}
	r.conn.SetInterrupt(ctx)
	err := do(r)
	r.conn.SetInterrupt(context.Background())
	if err != nil { // an overwritten file shows up as missing or corrupt records
		if changed := files.check(); errors.Is(changed, errChanged) {
			s.readers <- r
			return notWritten(changed)
		}
	}
	s.readers <- r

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

// usable returns an error if the store is closed or ctx is done. Call it before a select, which chooses at random among
// ready cases.
func (s *Store) usable(ctx context.Context) error {
	select {
	case <-s.closing:
		return errClosed
	default:
	}
	if err := ctx.Err(); err != nil {
		return unavailable(err)
	}
	return nil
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
	if err := s.usable(ctx); err != nil {
		return 0, err
	}
	w.pin = store.PinOf(ctx)
	err := s.queue.Submit(ctx, w)
	switch {
	case errors.Is(err, batch.ErrWithdrawn):
		s.counters.withdrawn.Add(1)
		return 0, err
	case errors.Is(err, batch.ErrInFlight): // the writer still uses w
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
