package embedded

import (
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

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
