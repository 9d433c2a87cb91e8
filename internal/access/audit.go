package access

import (
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Audit records a caller's action regardless of the log level, which the caller could otherwise raise to hide it.
func Audit(logger *zap.Logger, token, address, message string, fields ...zap.Field) {
	who := []zap.Field{zap.String("token", token), zap.String("address", address)}
	entry := zapcore.Entry{Level: zap.InfoLevel, Time: time.Now(), Message: message}
	_ = logger.Core().Write(entry, append(who, fields...)) // a logging error has nowhere to be reported
}
