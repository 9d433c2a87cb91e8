package etcd

import (
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"klatch/store"
)

// ClientConfig returns a network client configuration tuned to detect member failure and recovery quickly. The caller
// may add credentials.
func ClientConfig(endpoints []string, logger *zap.Logger, options ...grpc.DialOption) clientv3.Config {
	connecting := grpc.ConnectParams{
		Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second,
		},
		MinConnectTimeout: 3 * time.Second,
	}
	return clientv3.Config{
		Endpoints:            endpoints,
		DialTimeout:          2 * time.Second,
		DialKeepAliveTime:    10 * time.Second, // gRPC's minimum
		DialKeepAliveTimeout: 2 * time.Second,
		MaxCallSendMsgSize:   store.MaxValueBytes + 1<<20,
		// Suppress warnings: the store retries failed requests and returns the last error.
		Logger:      logger.Named("etcd").WithOptions(zap.IncreaseLevel(zapcore.ErrorLevel)),
		DialOptions: append([]grpc.DialOption{grpc.WithConnectParams(connecting)}, options...),
	}
}
