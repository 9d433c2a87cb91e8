package server

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/time/rate"

	"klatch/internal/config"
	"klatch/internal/http/fastpath"
	"klatch/internal/http/pace"
	"klatch/internal/http/traffic"
	"klatch/internal/listener/backlog"
	"klatch/internal/listener/preauth"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/platform"
)

// listenOrInherit returns the socket of a listener. Closing it leaves an inherited one open, for the next node.
func listenOrInherit(cfg *config.Config, l config.Listener) (net.Listener, error) {
	if inherited := cfg.Listeners[l.Key]; inherited != nil {
		return net.FileListener(inherited)
	}
	return listen(cfg.Ref(l.Key), l.Address)
}

// listen binds the address of a setting, which is named as by config.Config.Ref.
func listen(setting, address string) (net.Listener, error) {
	socket, err := net.Listen("tcp", address)
	if errors.Is(err, platform.ErrAddrInUse) {
		return nil, node.AddressInUse(setting, address)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", setting, address, err)
	}
	return socket, nil
}

// newHTTPServer returns an unstarted HTTP server for the listener configured by the setting key.
func newHTTPServer(key string, logger *zap.Logger) *http.Server {
	errorLog := &connectionLog{
		logger: logger.With(zap.String("listener", key)), limit: rate.Sometimes{First: 10, Interval: time.Second},
	}
	server := &http.Server{
		ConnContext:       traffic.Connection,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          log.New(errorLog, "", 0),
	}
	preauth.New(preauth.MaxClients, preauth.ClientGrace).Protect(server)
	return server
}

// anonymous wraps the handler of a listener whose visitors have no credentials. There, a connection counts as
// unauthenticated only until its first request header is complete.
func anonymous(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		preauth.Authenticated(r)
		next.ServeHTTP(w, r)
	})
}

// endStreams cancels the requests for event streams and WebSockets once stopping is done.
func endStreams(stopping context.Context, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && (r.Header.Get("Accept") == "text/event-stream" ||
			strings.EqualFold(r.Header.Get("Upgrade"), "websocket")) {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(stopping, cancel)()
			r = r.WithContext(ctx)
		}
		next.ServeHTTP(w, r)
	})
}

// rawListener implements module.Host.Listener.
func (h *host) rawListener(key string) net.Listener {
	socket := h.sockets[key]
	if secure := h.transport.config(key); socket != nil && secure != nil {
		return tls.NewListener(socket, secure)
	}
	return socket
}

// sampled returns a logger that writes each message at most ten times a second.
func sampled(logger *zap.Logger) *zap.Logger {
	return logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, time.Second, 10, 0)
	}))
}

// connectionLog receives net/http's connection errors, such as failed TLS handshakes. It is rate-limited so that
// clients cannot fill the disk with log lines.
type connectionLog struct {
	logger *zap.Logger
	limit  rate.Sometimes
}

// Write implements io.Writer.
func (l *connectionLog) Write(line []byte) (int, error) {
	level := zap.InfoLevel // most messages concern a single client
	if bytes.Contains(line, []byte("Accept error")) {
		level = zap.ErrorLevel // affects all clients, as when file descriptors run out
	}
	l.limit.Do(func() { l.logger.Log(level, strings.TrimSpace(string(line))) })
	return len(line), nil
}

// serveHTTP serves the listener configured by the setting key. It disconnects clients that read responses too slowly;
// see package pace. A module's own cleartext listener has a fast path.
//
// shutdown stops accepting connections and waits for in-flight requests. If ctx is done first, it closes their
// connections and returns an error.
func (h *host) serveHTTP(key string) (shutdown func(ctx context.Context) error) {
	server := newHTTPServer(key, h.Logger)
	server.Handler = h.handler(key)
	server.TLSConfig = h.transport.config(key)
	socket := h.sockets[key]
	if key == "http" { // the proxy's clients may send a PURGE and hang up
		socket = backlog.SkipAbandoned(socket)
	}
	socket = pace.Listener(socket, h.Config.ClientMinRate)
	drain := server.Shutdown
	isModule := slices.ContainsFunc(h.modules, func(m module.Module) bool { return m.Name() == key })
	if isModule && server.TLSConfig == nil {
		fast := fastpath.Listen(server, socket)
		socket = fast
		drain = func(ctx context.Context) error { return cmp.Or(fast.Drain(ctx), server.Shutdown(ctx)) }
	}
	h.serving.Go(func() {
		var err error
		if server.TLSConfig == nil {
			err = server.Serve(socket)
		} else {
			err = server.ServeTLS(socket, "", "")
		}
		if !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			h.Logger.Error("a listener failed", zap.String("listener", key), zap.Error(err))
		}
	})
	return func(ctx context.Context) error {
		if err := drain(ctx); err != nil {
			_ = server.Close() // ctx is done; force-close the remaining connections
			return fmt.Errorf("requests on --%s did not end in time: %w", key, err)
		}
		return nil
	}
}
