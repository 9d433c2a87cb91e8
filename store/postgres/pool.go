package postgres

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/semaphore"
)

const (
	// writers is the number of goroutines that commit: one for single writes, and one for transactions.
	writers = 2
	// idleConns is the number of connections that a pool keeps, enough for a read and a write at once. It closes any
	// others once it has not needed them for surplusLife.
	idleConns   = 2
	surplusLife = 5 * time.Second
	// refusalPause is how long a pool does without a connection that it could not open.
	refusalPause = time.Second
	// dialWait is how long a caller waits for a new connection before it looks for an idle one again.
	dialWait = 100 * time.Millisecond
)

// pool shares connections between reads and writes, so that a node can work with a single one. It is safe for
// concurrent use.
type pool struct {
	conns  *pgxpool.Pool
	dialer *dialer
	keep   int32 // idleConns, unless the URL asks for more

	slots     *semaphore.Weighted // one for each connection that is in use or was recently refused
	readSlots *semaphore.Weighted // leaves slots for the writers
	inUse     atomic.Int32
	lastPeak  atomic.Int64 // when inUse last exceeded keep, in Unix nanoseconds
}

// newPool returns a pool in which reads may use config.MaxConns connections. It takes ownership of config.
func newPool(ctx context.Context, config *pgxpool.Config, d *dialer) (*pool, error) {
	readers := config.MaxConns
	config.MaxConns += writers
	config.ShouldPing = shouldPing
	d.configure(config)
	conns, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	return &pool{
		conns:     conns,
		dialer:    d,
		keep:      max(idleConns+config.MinIdleConns, config.MinConns),
		slots:     semaphore.NewWeighted(int64(config.MaxConns)),
		readSlots: semaphore.NewWeighted(int64(readers)),
	}, nil
}

// acquire returns a connection, which the caller must release. If a new one cannot be opened, as at max_connections
// or without DNS, acquire waits for one that exists. An error means that nothing was sent.
func (p *pool) acquire(ctx context.Context) (*pgxpool.Conn, error) {
	var refusal error
	for p.slots.Acquire(ctx, 1) == nil {
		conn, err := p.takeOrDial(ctx)
		switch {
		case err == nil:
			if p.inUse.Add(1) > p.keep {
				p.lastPeak.Store(time.Now().UnixNano())
			}
			return conn, nil
		case errors.Is(err, errPooler):
			p.slots.Release(1)
		case ctx.Err() == nil && p.established() > 0:
			refusal = err
			time.AfterFunc(refusalPause, func() { p.slots.Release(1) })
		default:
			p.slots.Release(1)
			return nil, notConnected(p.dialer.config, cmp.Or(context.Cause(ctx), err))
		}
	}
	return nil, notConnected(p.dialer.config, cmp.Or(refusal, context.Cause(ctx)))
}

// takeOrDial is like pgxpool.Pool.Acquire, but a dial that hangs does not keep the caller from a connection that has
// become idle meanwhile. The dial continues in the background.
func (p *pool) takeOrDial(ctx context.Context) (*pgxpool.Conn, error) {
	for p.established() > 0 {
		waiting, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(dialWait, cancel)
		conn, err := p.conns.Acquire(context.WithValue(waiting, dialTimerKey{}, timer))
		timedOut := err != nil && waiting.Err() != nil && ctx.Err() == nil
		timer.Stop()
		cancel()
		if !timedOut {
			return conn, err
		}
	}
	return p.conns.Acquire(ctx)
}

type dialTimerKey struct{}

// shouldPing is pgxpool's default rule. It also stops the timer of takeOrDial, which must not cancel the ping.
func shouldPing(ctx context.Context, found pgxpool.ShouldPingParams) bool {
	if timer, ok := ctx.Value(dialTimerKey{}).(*time.Timer); ok {
		timer.Stop()
	}
	return found.IdleDuration > time.Second
}

// release returns a connection to the pool, or closes it if the pool has more than it needs.
func (p *pool) release(conn *pgxpool.Conn) {
	sincePeak := time.Since(time.Unix(0, p.lastPeak.Load()))
	if sincePeak.Abs() > surplusLife && p.established() > p.keep && !conn.Conn().IsClosed() {
		ctx, cancel := context.WithTimeout(context.Background(), minTimeout)
		defer cancel()
		_ = conn.Hijack().Close(ctx) // the socket is closed in any case
	}
	p.inUse.Add(-1)
	conn.Release()
	p.slots.Release(1)
}

// acquireForRead is like acquire, for all callers except the writers.
func (p *pool) acquireForRead(ctx context.Context) (conn *pgxpool.Conn, release func(), err error) {
	if p.readSlots.Acquire(ctx, 1) != nil {
		return nil, nil, notConnected(p.dialer.config, context.Cause(ctx))
	}
	conn, err = p.acquire(ctx)
	if err != nil {
		p.readSlots.Release(1)
		return nil, nil, err
	}
	return conn, func() {
		p.release(conn)
		p.readSlots.Release(1)
	}, nil
}

// established returns the number of open connections.
func (p *pool) established() int32 {
	stat := p.conns.Stat()
	return stat.AcquiredConns() + stat.IdleConns()
}
