package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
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

// create is a single statement, because PgBouncer in statement mode refuses BEGIN. It avoids CREATE IF NOT EXISTS,
// which requires the CREATE privilege even if the object exists.
const create = `DO $$ BEGIN
	PERFORM pg_advisory_xact_lock(` + lockNumber + `);
	IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'klatch') THEN
		CREATE SCHEMA klatch;
	END IF;
	IF to_regclass('klatch.records') IS NULL THEN
		` + table + `
		BEGIN
			` + compress + `;
		EXCEPTION WHEN feature_not_supported THEN NULL;
		END;
	END IF;
END $$`

// createTable creates the table if it does not exist. Several nodes may call it concurrently.
func createTable(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, create, pgx.QueryExecModeExec)
	return err
}
