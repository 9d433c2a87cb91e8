package main

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/couchbase/gocb/v2"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/config"
	"klatch/internal/platform"
)

// This file changes process-wide state, which the library must leave alone.

// bypassProxyForPeers exempts all IP addresses from HTTPS_PROXY. The members of the embedded store dial each other by
// IP address, and etcd takes its proxy from the environment. net/http reads the environment once, so call this before
// the first request.
func bypassProxyForPeers(cfg *config.Config) error {
	if !cfg.Peered() || cmp.Or(os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy")) == "" {
		return nil
	}
	return os.Setenv("NO_PROXY", cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))+",0.0.0.0/0,::/0")
}

// limitMemory sets the runtime's soft memory limit from the memory setting, unless the operator has set GOMEMLIMIT.
func limitMemory(cfg *config.Config) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(cfg.RuntimeMemory(platform.Memory(os.DirFS("/")))))
	}
}

// captureCouchbaseLog redirects gocb's global logger. Call it before opening a store.
func captureCouchbaseLog(logger *zap.Logger) {
	gocb.SetLogger(gocbLog{logger.Named("gocb").WithOptions(zap.WithCaller(false)).Sugar()})
}

// gocbLog forwards gocb's logs at a reduced level:
//   - Errors become warnings.
//   - Warnings and info messages become debug messages. During an outage, gocb repeats its warnings several times a
//     second, and the store already logs the outage.
//   - Debug messages are dropped because they contain keys, which may be session IDs.
type gocbLog struct{ logger *zap.SugaredLogger }

func (l gocbLog) Log(level gocb.LogLevel, _ int, format string, args ...any) error {
	switch level {
	case gocb.LogError:
		l.logger.Logf(zapcore.WarnLevel, format, args...)
	case gocb.LogWarn, gocb.LogInfo:
		l.logger.Logf(zapcore.DebugLevel, format, args...)
	}
	return nil
}
