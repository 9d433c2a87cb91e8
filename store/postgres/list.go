package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"klatch/proto"
	"klatch/store"
)

var (
	_ store.Lister      = (*Store)(nil)
	_ store.Snapshotter = (*Store)(nil)
)

const (
	// pageBytes limits the size of a List page. A page always holds at least one record.
	pageBytes = 4 << 20

	// selectPage reads the next page. octet_length does not need to fetch the values.
	selectPage = `SELECT key, cas, value FROM (
		SELECT key, cas, value, sum(octet_length(value)) OVER (ORDER BY key) - octet_length(value) AS before FROM (
			SELECT key, cas, value FROM klatch.records WHERE key >= $1 AND key < $2 AND ` + live + `
			ORDER BY key LIMIT 256) page
		) sized WHERE before < $3 ORDER BY key`

	selectAll = `SELECT key, expires, value FROM klatch.records WHERE ` + live
)

// List implements store.Lister. It visits records in key order. It reads page by page, so it may miss concurrent
// writes.
func (s *Store) List(ctx context.Context, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	if prefix.Tenant == "" || prefix.Kind == 0 {
		return fmt.Errorf("%w: list %s: the prefix lacks a tenant or a kind", store.ErrInvalid, prefix)
	}
	idAt := len(prefix.AppendPrefix(nil))
	from := []byte(prefix.Wire())
	to := successor(from)
	type listed struct {
		wire   []byte
		record store.Record
	}
	for {
		var page []listed
		err := s.query(ctx, pageBytes+store.MaxValueBytes, func(rows pgx.Rows) error {
			var l listed
			err := scan(rows, &l.record, &l.wire)
			page = append(page, l)
			return err
		}, selectPage, from, to, pageBytes)
		if err != nil {
			return fmt.Errorf("list %s: %w", prefix, err)
		}
		if len(page) == 0 {
			return nil
		}
		for _, l := range page {
			// No connection is held here, so visit may use the store.
			key := proto.Key{Tenant: prefix.Tenant, Kind: prefix.Kind, ID: string(l.wire[idAt:])}
			if err := visit(key, l.record); err != nil {
				return err
			}
		}
		from = append(page[len(page)-1].wire, 0) // the next possible key
	}
}

// successor returns the smallest key greater than all keys with this prefix. A key prefix contains a slash, so there is
// always a byte to increment.
func successor(prefix []byte) []byte {
	next := bytes.TrimRight(prefix, "\xff")
	next = bytes.Clone(next)
	next[len(next)-1]++
	return next
}

// Snapshot implements store.Snapshotter. It runs a single statement on a dedicated connection, so it does not block
// other readers. PostgreSQL cannot vacuum old row versions until it returns.
func (s *Store) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) (err error) {
	if err := s.usable(ctx); err != nil {
		return err
	}
	conn, err := s.dialer.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()
	rows, err := conn.Query(ctx, selectAll)
	if err != nil {
		return unavailable(err)
	}
	// Closing rows early would read the rest of the table. Closing the connection is enough.
	for rows.Next() {
		var wire, value []byte
		var expires *time.Time
		if err := rows.Scan(&wire, &expires, &value); err != nil {
			return unavailable(err)
		}
		key, err := proto.ParseKey(string(wire))
		if err != nil {
			return fmt.Errorf("%w: %w", store.ErrCorrupt, err)
		}
		if expires == nil {
			expires = &time.Time{}
		}
		if err := visit(key, value, *expires); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return unavailable(err)
	}
	return nil
}
