package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/store"
)

// PostgreSQL commits locally and then waits for its synchronous standbys. The transaction is invisible during the wait,
// but if the wait is canceled, the backend is terminated or the server restarts, it becomes visible without having been
// replicated. The driver deals with this in three ways:
//
//   - It never cancels a write (see session.writing), so its own timeouts expose no such data.
//   - Every transaction waits for the standbys, even if it changes nothing (see confirm). WAL is replicated in order,
//     so this confirms everything that was visible before.
//   - While an abandoned commit is still waiting, writes are rejected (see checkStandby). Otherwise they would exhaust
//     the connections.

var _ store.Confirmer = (*Store)(nil)

// confirm ends every transaction. A commit waits for standbys only if the transaction has written WAL, which the
// message does without touching a table.
const confirm = `CASE WHEN current_setting('synchronous_standby_names') <> '' ` +
	`THEN pg_logical_emit_message(true, 'klatch', '') END IS NULL`

// isRelaxed is true if commits do not wait for standbys by default. This can be changed at any time for the server, the
// database or the role.
const isRelaxed = `current_setting('synchronous_commit') IN ('off', 'local')`

// Barrier implements store.Confirmer. The barrier is an empty durable write. Concurrent barriers share one commit.
func (s *Store) Barrier() store.Barrier {
	before := s.dialer.lineage.get()
	return func(ctx context.Context) error {
		if err := s.submit(ctx, &write{durable: true}); err != nil {
			return err
		}
		if s.dialer.lineage.get() != before {
			return errors.New("the server has restarted or failed over since the read")
		}
		return nil
	}
}

// isStalled is true if a commit by this role has been waiting for a standby for more than $1 microseconds. A role needs
// no privilege to see its own backends.
const isStalled = `EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = session_user
	AND coalesce(query_start < clock_timestamp() - $1::bigint * interval '1 microsecond', true))`

// checkStandby returns an error if a transaction would block on an unresponsive standby. It queries the server only
// after an ambiguous write.
func (s *Store) checkStandby(ctx context.Context, conn *pgxpool.Conn, durable bool) error {
	if !s.maybeStalled.Load() {
		return nil
	}
	var stalled, relaxed bool
	row := conn.QueryRow(ctx, `SELECT `+isStalled+`, `+isRelaxed, microseconds(s.timeout/2))
	if err := row.Scan(&stalled, &relaxed); err != nil {
		return queryFailed(err)
	}
	if !stalled {
		s.maybeStalled.Store(false)
	} else if durable || !relaxed {
		return errNoStandby
	}
	return nil
}

// selectStandbys needs no privileges: without pg_read_all_stats, pg_stat_replication still has its rows, but sync_state
// is NULL. A partitioned standby stays listed until wal_sender_timeout, so only a stalled commit reveals its absence.
const selectStandbys = `SELECT current_setting('synchronous_standby_names'), ` + isRelaxed + `, ` + isStalled + `,
	(SELECT count(*) FROM pg_stat_replication WHERE coalesce(sync_state IN ('sync', 'quorum'), true))`

// Describe implements store.Describer.
func (s *Store) Describe(ctx context.Context) string {
	var (
		names            string
		relaxed, stalled bool
		connected        int
	)
	read := func(rows pgx.Rows) error { return rows.Scan(&names, &relaxed, &stalled, &connected) }
	err := s.query(ctx, 0, read, selectStandbys, microseconds(s.timeout/2))
	where := fmt.Sprintf("The data is in the PostgreSQL database %s. ", s.dialer.config.Database)
	if trustsAnyServer(&s.dialer.config.Config) {
		where += "Without sslmode=verify-full, this node does not verify the server. "
	}
	switch {
	case err != nil:
		return where + "It does not respond."
	case names == "":
		return where + "No standby confirms changes (synchronous_standby_names is empty), " +
			"so the loss of its server can lose the last ones."
	case stalled, connected == 0:
		return where + "No synchronous standby confirms changes now, so writes that need one fail."
	case relaxed:
		return where + "A standby confirms all changes except plain updates (synchronous_commit is off or local), " +
			"so the loss of the server can lose the last of those."
	}
	return where + "Changes are confirmed by a standby, so one server may fail."
}
