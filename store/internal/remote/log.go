package remote

import (
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Quiet returns a logger for etcd components that demotes and samples their output.
func Quiet(logger *zap.Logger) *zap.Logger {
	return logger.Named("etcd").WithOptions(zap.WithCaller(false), zap.AddStacktrace(zapcore.InvalidLevel),
		zap.WrapCore(func(core zapcore.Core) zapcore.Core {
			return zapcore.NewSamplerWithOptions(quietCore{core}, time.Minute, 3, 0) // etcd repeats its warnings
		}))
}

// quietCore demotes etcd's log entries:
//   - Errors become warnings.
//   - Warnings and info become debug entries, except those in slow. The node's health problems cover the rest.
//   - Debug entries are dropped, as are all entries that contain keys, which may be session IDs.
type quietCore struct{ zapcore.Core }

var (
	// slow lists the warnings that only etcd can detect.
	slow = []string{
		"slow fdatasync",
		"leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
	}

	// dropped lists messages that contain keys, and errors that are benign or that a caller also logs.
	dropped = []string{
		"trace", "apply request took too long", "failed to apply request", "failed to update storage version",
		"rejecting promote learner: learner is not ready",
	}
)

// harmless appears in the error that a server returns when its listener is closed.
const harmless = "use of closed network connection"

func levelOf(entry zapcore.Entry) zapcore.Level {
	if entry.Level >= zapcore.ErrorLevel || slices.Contains(slow, entry.Message) {
		return zapcore.WarnLevel
	}
	return zapcore.DebugLevel
}

// Enabled implements zapcore.Core.
func (c quietCore) Enabled(level zapcore.Level) bool {
	if level < zapcore.WarnLevel {
		return level == zapcore.InfoLevel && c.Core.Enabled(zapcore.DebugLevel)
	}
	return c.Core.Enabled(zapcore.WarnLevel)
}

// With implements zapcore.Core.
func (c quietCore) With(fields []zapcore.Field) zapcore.Core { return quietCore{c.Core.With(fields)} }

// Check implements zapcore.Core.
func (c quietCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if entry.Level == zapcore.DebugLevel || slices.Contains(dropped, entry.Message) || !c.Core.Enabled(levelOf(entry)) {
		return checked
	}
	return checked.AddCore(entry, c)
}

// Write implements zapcore.Core.
func (c quietCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	for _, field := range fields {
		if err, ok := field.Interface.(error); ok && strings.Contains(err.Error(), harmless) {
			return nil
		}
	}
	entry.Level = levelOf(entry)
	return c.Core.Write(entry, fields)
}
