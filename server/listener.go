package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"klatch/internal/node"
	"klatch/internal/server/pace"
	"klatch/internal/sys/platform"
	"klatch/internal/web/traffic"
)

// listener is one of the node's HTTP servers.
type listener struct {
	key    string // name of the address setting, such as "http" or "admin"
	server *http.Server
	socket net.Listener
}

// listen binds the address configured by the setting key.
func listen(key, address string) (net.Listener, error) {
	socket, err := net.Listen("tcp", address)
	if errors.Is(err, platform.ErrAddrInUse) {
		return nil, node.AddressInUse(key, address)
	}
	if err != nil {
		return nil, fmt.Errorf("--%s %s: %w", key, address, err)
	}
	return socket, nil
}

// newListener returns an unstarted HTTP server for a bound socket.
func newListener(key string, socket net.Listener, tlsConfig *tls.Config, logger *zap.Logger) *listener {
	errorLog := &connectionLog{
		logger: logger.With(zap.String("listener", key)), few: rate.Sometimes{First: 10, Interval: time.Second},
	}
	return &listener{key: key, socket: socket, server: &http.Server{
		TLSConfig:         tlsConfig,
		ConnContext:       traffic.Connection,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          log.New(errorLog, "", 0),
	}}
}

// connectionLog receives net/http's connection errors, such as failed TLS handshakes. It is rate-limited so that
// clients cannot fill the disk with log lines.
type connectionLog struct {
	logger *zap.Logger
	few    rate.Sometimes
}

// Write implements io.Writer.
func (l *connectionLog) Write(line []byte) (int, error) {
	level := zap.InfoLevel // most messages concern a single client
	if bytes.Contains(line, []byte("Accept error")) {
		level = zap.ErrorLevel // affects all clients, as when file descriptors run out
	}
	l.few.Do(func() { l.logger.Log(level, strings.TrimSpace(string(line))) })
	return len(line), nil
}

// serve serves handler until shutdown. It disconnects clients that read responses at less than minRate bytes per
// second; see package pace.
func (l *listener) serve(handler http.Handler, minRate int, running *sync.WaitGroup, logger *zap.Logger) {
	l.server.Handler = handler
	socket := pace.Listener(l.socket, minRate)
	running.Go(func() {
		serve := func() error { return l.server.Serve(socket) }
		if l.server.TLSConfig != nil {
			serve = func() error { return l.server.ServeTLS(socket, "", "") }
		}
		if err := serve(); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("a listener failed", zap.String("listener", l.key), zap.Error(err))
		}
	})
}

// shutdown stops accepting connections and waits for in-flight requests. If ctx is done first, it closes their
// connections and returns an error.
func (l *listener) shutdown(ctx context.Context) error {
	err := l.server.Shutdown(ctx)
	if err != nil {
		_ = l.server.Close() // ctx is done; force-close the remaining connections
		err = fmt.Errorf("requests on --%s did not end in time: %w", l.key, err)
	}
	return err
}
