package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// table is the DDL for the records table.
//
//   - An index on expires would change on every session save and prevent HOT updates. The hour column rarely changes,
//     so its index is practically free.
//   - The fill factor leaves 30% of each page free for HOT updates.
//   - A release that needs a different schema must use a new table name, because older releases may still use this one.
const table = `CREATE TABLE klatch.records (
	key     bytea PRIMARY KEY,
	cas     bigint NOT NULL,
	expires timestamptz,
	hour    timestamptz GENERATED ALWAYS AS (date_bin('1 hour', expires, timestamptz '2001-01-01 00:00+00')) STORED,
	value   bytea NOT NULL
) WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02, toast.autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX records_hour ON klatch.records (hour);`

// compress requires a server built with lz4, which uses half the CPU time of the default method.
const compress = `ALTER TABLE klatch.records ALTER value SET COMPRESSION lz4`

// lockNumber is klatch's advisory lock key, "klat" in ASCII.
const lockNumber = "1802264948"

// createTable creates the table if it does not exist. Several nodes may call it concurrently.
func createTable(ctx context.Context, conn *pgx.Conn) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // no-op after Commit
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(`+lockNumber+`)`, pgx.QueryExecModeExec); err != nil {
		return err
	}
	// CREATE IF NOT EXISTS requires the CREATE privilege even if the object exists.
	var schema, exists bool
	row := tx.QueryRow(ctx, `SELECT to_regnamespace('klatch') IS NOT NULL, to_regclass('klatch.records') IS NOT NULL`,
		pgx.QueryExecModeExec)
	if err := row.Scan(&schema, &exists); err != nil || exists {
		return err
	}
	if !schema {
		if _, err := tx.Exec(ctx, `CREATE SCHEMA klatch`, pgx.QueryExecModeExec); err != nil {
			return err
		}
	}
	if _, err := tx.Exec(ctx, table, pgx.QueryExecModeSimpleProtocol); err != nil {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}
	_, err = conn.Exec(ctx, compress, pgx.QueryExecModeExec)
	if errors.As(err, new(*pgconn.PgError)) {
		return nil // compression is optional
	}
	return err
}
