package postgres

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"klatch/store"
)

var _ store.LineageReporter = (*Store)(nil)

// Lineage implements store.LineageReporter.
func (s *Store) Lineage() store.Lineage { return s.dialer.lineage.get() }

// The columns that make up a position. Some managed services, such as Aurora, do not support the WAL functions.
const (
	positionColumns = `pg_postmaster_start_time(), coalesce(pg_last_wal_replay_lsn() - '0/0', 0)::bigint,
		(pg_current_wal_insert_lsn() - '0/0')::bigint`
	positionColumnsWithoutWAL = `pg_postmaster_start_time(), 0::bigint, 0::bigint`
)

// position is a point in the history of a primary.
type position struct {
	incarnation
	lsn int64 // end of the WAL
}

// incarnation identifies one run of a primary.
type incarnation struct {
	started   int64 // Unix microseconds
	recovered int64 // LSN at which promotion or crash recovery ended; 0 after a clean start
}

// scan reads the position columns and skips the given number of further ones.
func (p *position) scan(row pgx.Row, further int) error {
	var started time.Time
	err := row.Scan(append([]any{&started, &p.recovered, &p.lsn}, make([]any, further)...)...)
	p.started = started.UnixMicro()
	return err
}

// locate records the position of a new connection, and returns the columns that its server supports.
func (l *lineage) locate(ctx context.Context, conn *pgx.Conn) (columns string, err error) {
	for _, columns = range []string{positionColumns, positionColumnsWithoutWAL} {
		var at position
		if err = at.scan(conn.QueryRow(ctx, `SELECT `+columns, pgx.QueryExecModeExec), 0); err == nil {
			l.observe(at, false)
		}
		if code(err) == "" {
			break
		}
	}
	return columns, err
}

// lineage detects restarts and failovers of the primary. A pooler hides these by keeping connections open, so every
// transaction reports its position instead. It is safe for concurrent use.
type lineage struct {
	mu                sync.Mutex // guards the fields below
	current, previous incarnation
	acknowledged      int64 // LSN that covers all writes acknowledged by current
	counts            store.Lineage
}

// observe records a position reported by the server. committed is true if it marks the end of an acknowledged write.
func (l *lineage) observe(at position, committed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case at.incarnation == l.previous: // a late response
		return
	case l.current == incarnation{}:
		l.current = at.incarnation
	case at.incarnation != l.current:
		l.counts.Failovers++
		if at.recovered != 0 && at.recovered < l.acknowledged {
			l.counts.Losses++
		}
		l.previous = l.current
		l.current = at.incarnation
		l.acknowledged = 0
	}
	if committed {
		l.acknowledged = max(l.acknowledged, at.lsn)
	}
}

func (l *lineage) get() store.Lineage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}
