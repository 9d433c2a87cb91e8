package embedded

import (
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// interceptFatal returns a logger for an in-process etcd member. Where etcd would exit or panic, for example on a full
// disk, the logger calls failed and blocks the goroutine forever. The member is then unusable until the process
// restarts.
func interceptFatal(logger *zap.Logger, failed func(reason string)) *zap.Logger {
	return logger.WithOptions(zap.WithFatalHook(fatalHook(failed)), zap.WithPanicHook(fatalHook(failed)))
}

// fatalHook runs after a log entry at level Fatal or Panic.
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
	select {} // runtime.Goexit would run etcd's deferred calls, making its other goroutines panic
}
