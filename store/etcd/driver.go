package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"klatch/internal/clock"
	"klatch/store"
)

func init() {
	store.Register("etcd", parseURL)
	store.Register("etcds", parseURL)
}

const (
	// startWait is how long Open waits for etcd to respond.
	startWait = 2 * time.Second
	// connectPause is the delay between connection attempts.
	connectPause = 250 * time.Millisecond
	// refusedPause replaces connectPause after etcd has rejected the credentials.
	refusedPause = 10 * time.Second
)

// remote is a store in an external etcd cluster. It owns its client.
type remote struct {
	*Store
	address    *address
	connecting sync.WaitGroup
	stop       context.CancelFunc
}

var _ store.Describer = (*remote)(nil)

// Open implements store.Connector. It succeeds even if etcd is unreachable; the store then connects in the background.
func (a *address) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	if err := a.CheckOffline(opts); err != nil {
		return nil, err
	}
	secured, err := a.tls()
	if err != nil {
		return nil, err
	}
	logger := cmp.Or(opts.Logger, zap.NewNop())
	config := clientv3.Config{
		Endpoints: a.hosts, TLS: secured, Username: opts.User, Password: opts.Password.Current(),
		DialTimeout:          2 * time.Second,
		DialKeepAliveTime:    10 * time.Second, // gRPC's minimum
		DialKeepAliveTimeout: 2 * time.Second,  // on Linux, also the limit for unacknowledged data
		MaxCallSendMsgSize:   store.MaxValueBytes + 1<<20,
		// Suppress warnings: the store retries failed requests and returns the last error.
		Logger: logger.Named("etcd").WithOptions(zap.IncreaseLevel(zapcore.ErrorLevel)),
	}
	r := &remote{address: a, Store: New(Options{
		Prefix: a.prefix + "/", Now: opts.Now, Clocks: opts.Clocks, Logger: logger,
		Compact: true, Problems: opts.Problems,
	})}
	config.DialOptions = []grpc.DialOption{
		ReconnectQuickly(), grpc.WithChainUnaryInterceptor(r.observe, withCurrentPassword(opts.Password)),
		grpc.WithNoProxy(), // HTTPS_PROXY is meant for the internet, and the other drivers ignore it too
	}
	if secured != nil {
		current := currentTLS{credentials.NewTLS(secured), a}
		config.DialOptions = append(config.DialOptions, grpc.WithTransportCredentials(current))
	}
	connecting, stop := context.WithCancel(context.Background())
	r.stop = stop
	first := make(chan error, 1)
	r.connecting.Go(func() { r.connect(connecting, config, first) })
	select {
	case err = <-first:
	case <-time.After(startWait):
	case <-ctx.Done():
		err = unavailable(ctx.Err())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open store %s: %w", a, err), r.Close())
	}
	return r, nil
}

// ReconnectQuickly returns a dial option that limits the backoff between connection attempts to a second. With gRPC's
// default, a client would reconnect up to two minutes after a long outage has ended.
func ReconnectQuickly() grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second,
		},
		MinConnectTimeout: 3 * time.Second,
	})
}

// connect authenticates and hands the client to the store, retrying as needed. It closes the client when ctx is done.
// The first conclusive result, nil or a configuration error, is sent on first.
func (r *remote) connect(ctx context.Context, config clientv3.Config, first chan<- error) {
	config.Context = ctx
	report := sync.OnceFunc(func() {
		r.opts.Logger.Warn("store unreachable; retrying", zap.Error(r.withCause(errUnreachable)))
	})
	conclude := func(err error) {
		select {
		case first <- err:
		default: // Open has returned, and left an earlier result unread
		}
	}
	for {
		client, err := clientv3.New(config)
		if err == nil {
			r.Use(client, nil)
			_, err = r.get(ctx, r.opts.Prefix+claim)
			if misconfigured(err) == nil {
				if err != nil && ctx.Err() == nil {
					report()
				}
				conclude(nil)
				<-ctx.Done()
				_ = client.Close() // only returns ctx.Err()
				return
			}
			r.Use(nil, nil)
			_ = client.Close()
		}
		pause := connectPause
		if err := misconfigured(err); err != nil {
			conclude(err)
			r.SetCause(err)
			r.opts.Logger.Error("the store cannot be used", zap.Error(err))
			pause = refusedPause
		} else if ctx.Err() == nil {
			report()
		}
		if clock.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// misconfigured returns an error with operator advice if err indicates bad credentials or missing permissions, and nil
// otherwise.
func misconfigured(err error) error {
	advice := ""
	switch {
	case isAny(err, rpctypes.ErrAuthFailed, rpctypes.ErrUserNotFound):
		advice = "etcd authentication failed"
	case errors.Is(err, rpctypes.ErrUserEmpty):
		advice = "etcd needs a user and a password: " + whereCredentials
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		advice = "the user may not read and write all keys with the prefix: " +
			"grant it with etcdctl role grant-permission ROLE --prefix=true readwrite PREFIX/"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s: %w", store.ErrInvalid, advice, err)
}

// Describe implements store.Describer.
func (r *remote) Describe(ctx context.Context) string {
	where := fmt.Sprintf("The data is in etcd at %s.", strings.Join(r.address.hosts, ", "))
	reading, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if _, err := r.get(reading, r.opts.Prefix+claim); err != nil {
		return fmt.Sprintf("%s It is unreachable: %v.", where, err)
	}
	return where
}

// Capacity implements store.Bounded. It returns the unused part of etcd's quota, because overwritten records take up
// space until the next compaction. Capacity is unbounded if etcd does not report its quota, either because it predates
// 3.6 or because the user lacks permission.
func (r *remote) Capacity(ctx context.Context) (int64, error) {
	status, err := r.status(ctx)
	if err != nil || status.DbSizeQuota <= 0 {
		return math.MaxInt64, nil
	}
	return max(0, status.DbSizeQuota-status.DbSizeInUse), nil
}

// Fullness implements store.Gauged. It returns zero if etcd does not report its quota.
func (r *remote) Fullness(ctx context.Context) (float64, error) { return r.fullness(ctx) }

func (s *Store) fullness(ctx context.Context) (float64, error) {
	status, err := s.status(ctx)
	if err != nil || status.DbSizeQuota <= 0 {
		return 0, err
	}
	return float64(status.DbSizeInUse) / float64(status.DbSizeQuota), nil
}

func (s *Store) status(ctx context.Context) (status *etcdserverpb.StatusResponse, err error) {
	err = s.attempt(ctx, operationTimeout, func(ctx context.Context, client *clientv3.Client) (err error) {
		if client.ActiveConnection() == nil { // an in-process client
			return errors.ErrUnsupported
		}
		status, err = etcdserverpb.NewMaintenanceClient(client.ActiveConnection()).
			Status(ctx, &etcdserverpb.StatusRequest{})
		return err
	})
	return status, err
}

// Close implements store.Conn.
func (r *remote) Close() error {
	err := r.Store.Close()
	r.stop()
	r.connecting.Wait()
	return err
}
