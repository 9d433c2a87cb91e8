package main

import (
	"cmp"
	"os"

	"github.com/couchbase/gocb/v2"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// This file changes process-wide state, which the library must leave alone.

// bypassProxyForPeers exempts all IP addresses from HTTPS_PROXY. The members of the embedded store dial each other by IP
// address, and etcd takes its proxy from the environment. net/http reads the environment once, so call this before the
// first request.
func bypassProxyForPeers() error {
	if cmp.Or(os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy")) == "" {
		return nil
	}
	return os.Setenv("NO_PROXY", cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))+",0.0.0.0/0,::/0")
}

// captureCouchbaseLog redirects the global log of gocb. Call it before a store is opened.
func captureCouchbaseLog(logger *zap.Logger) {
	gocb.SetLogger(gocbLog{logger.Named("gocb").WithOptions(zap.WithCaller(false)).Sugar()})
}

// gocbLog writes the log lines of gocb at a lower level:
//   - Errors become warnings.
//   - Warnings and information become debug lines. During an outage, gocb repeats its warnings several times a second, and the
//     store logs the outage itself.
//   - Debug lines are dropped. They contain keys, which may be session ids.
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
