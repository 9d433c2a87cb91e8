package embedded

import (
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// quiet returns the logger for the parts of etcd.
func quiet(logger *zap.Logger) *zap.Logger {
	return logger.Named("etcd").WithOptions(zap.WithCaller(false), zap.AddStacktrace(zapcore.InvalidLevel), zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(quietCore{core}, time.Minute, 3, 0) // etcd repeats its complaints
	}))
}

// survive returns a logger for a member of etcd in this process. Where etcd would end the process, for example because the disk is
// full, the logger calls failed and blocks the goroutine for ever. The member is then lost until the process starts again.
func survive(logger *zap.Logger, failed func(reason string)) *zap.Logger {
	return logger.WithOptions(zap.WithFatalHook(fatalHook(failed)), zap.WithPanicHook(fatalHook(failed)))
}

// fatalHook is what follows a log line of the level Fatal or Panic.
type fatalHook func(reason string)

// OnWrite implements zapcore.CheckWriteHook.
func (failed fatalHook) OnWrite(entry *zapcore.CheckedEntry, fields []zapcore.Field) {
	values := zapcore.NewMapObjectEncoder()
	for _, field := range fields {
		field.AddTo(values)
	}
	reason := entry.Message
	if cause, ok := values.Fields["error"].(string); ok {
		reason += ": " + cause
	}
	failed(reason)
	select {} // runtime.Goexit would run the deferred calls of etcd, and its other goroutines would then panic
}

// quietCore writes the log lines of etcd at a lower level:
//   - Errors become warnings.
//   - Warnings and information become debug lines, except those in slow. The node's list of problems has what the others say.
//   - Debug lines are dropped, and so are all lines that name keys, which may be session ids.
type quietCore struct{ zapcore.Core }

var (
	// slow has the warnings that only etcd can give.
	slow = []string{"slow fdatasync", "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"}

	// dropped has the lines that name keys, and errors that are none or that a caller logs too.
	dropped = []string{"trace", "apply request took too long", "failed to update storage version", "rejecting promote learner: learner is not ready"}
)

// harmless is part of the error of each server whose listener is closed.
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
