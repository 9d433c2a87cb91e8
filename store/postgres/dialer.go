package postgres

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// dialer prepares the connections of a store.
type dialer struct {
	config *pgx.ConnConfig
	// pooler is true if a connection pooler such as PgBouncer is between klatch and PostgreSQL. In its transaction mode, prepared
	// statements may be on another server connection.
	pooler  atomic.Bool
	lineage lineage
}

// configure makes a pool use d.
func (d *dialer) configure(config *pgxpool.Config) {
	config.ConnConfig.OnNotice = noticed
	config.BeforeConnect = d.newSession
	config.AfterConnect = d.prepare
	config.BeforeClose = func(conn *pgx.Conn) {
		// If the server does not answer, pgx would wait for up to 15 s, and the pool could not use the place of the connection.
		if conn.IsClosed() {
			sessionOf(conn.PgConn()).hangUp()
		}
	}
	config.PingTimeout = config.ConnConfig.ConnectTimeout / 2
}

// session is what klatch knows about a connection and its server.
type session struct {
	// hangUp closes the network connections of the session, also those over which pgx cancels statements.
	hangUp context.CancelFunc
	// ahead is how far the clock of the server is ahead of the clock of this machine.
	ahead time.Duration
	// end is the last statement of every transaction. It returns a position and confirm.
	end string
	// writing is true from the start of a transaction until it has ended without a broken connection. pgx cannot send a cancel
	// request meanwhile, which would make a commit visible that no standby has. lock_timeout ends all other waits.
	writing atomic.Bool
	// unconfirmed is set when the server says that a commit has not waited for a standby as it should.
	unconfirmed bool
}

// newSession gives a new connection its session.
func (d *dialer) newSession(_ context.Context, config *pgx.ConnConfig) error {
	if d.pooler.Load() {
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}
	life, hangUp := context.WithCancel(context.Background())
	server := &session{hangUp: hangUp}
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if server.writing.Load() {
			return nil, errors.New("a write is never cancelled")
		}
		conn, err := dial(ctx, network, address)
		if err == nil {
			context.AfterFunc(life, func() { _ = conn.Close() })
		}
		return conn, err
	}
	config.AfterConnect = func(_ context.Context, conn *pgconn.PgConn) error {
		conn.CustomData()[sessionKey] = server
		return nil
	}
	return nil
}

const sessionKey = "klatch"

func sessionOf(conn *pgconn.PgConn) *session {
	s, _ := conn.CustomData()[sessionKey].(*session)
	return s
}

// errPooler is the error of the first connection through a pooler. Further connections get along with it.
var errPooler = errors.New("a connection pooler was found")

const inspect = `SELECT pg_backend_pid(), clock_timestamp(),
	has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT') AND has_table_privilege(t, 'UPDATE') AND has_table_privilege(t, 'DELETE')
	FROM to_regclass('klatch.records') t`

// prepare looks at the server of a new connection, and creates the table if it does not exist.
func (d *dialer) prepare(ctx context.Context, conn *pgx.Conn) error {
	var (
		pid     uint32
		clock   time.Time
		allowed *bool // nil if the table does not exist
	)
	if err := conn.QueryRow(ctx, inspect, pgx.QueryExecModeExec).Scan(&pid, &clock, &allowed); err != nil {
		return err
	}
	if pid != conn.PgConn().PID() && !d.pooler.Swap(true) {
		return errPooler
	}
	server := sessionOf(conn.PgConn())
	server.ahead = time.Until(clock)
	columns, err := d.lineage.locate(ctx, conn)
	if err != nil {
		return err
	}
	server.end = `SELECT ` + columns + `, ` + confirm
	switch {
	case allowed == nil:
		return createTable(ctx, conn)
	case !*allowed:
		return &operatorError{"run this as an administrator: GRANT SELECT, INSERT, UPDATE, DELETE ON klatch.records TO " + pgx.Identifier{d.config.User}.Sanitize(),
			errors.New("the user may not use the table")}
	}
	return nil
}

// noticed looks for the warning that a commit is not on a standby, because an administrator has cancelled the wait for it.
func noticed(conn *pgconn.PgConn, notice *pgconn.Notice) {
	if s := sessionOf(conn); s != nil && notice.Routine == "SyncRepWaitForLSN" {
		s.unconfirmed = true
	}
}

// acquire returns a free connection of the pool, or an error that says that nothing was sent.
func (d *dialer) acquire(ctx context.Context, pool *pgxpool.Pool) (*pgxpool.Conn, error) {
	conn, err := pool.Acquire(ctx)
	if errors.Is(err, errPooler) {
		conn, err = pool.Acquire(ctx)
	}
	if err != nil {
		return nil, notConnected(d.config, err)
	}
	return conn, nil
}

// connect opens a connection outside of the pools.
func (d *dialer) connect(ctx context.Context) (*pgx.Conn, error) {
	config := d.config.Copy()
	config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // it works with a pooler too
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, notConnected(config, err)
	}
	return conn, nil
}
