package console

import (
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// audit records a visitor's action regardless of the log level, so that a visitor cannot cover their tracks by raising
// the level first.
func (c *Console) audit(message string, fields ...zap.Field) {
	// A logging error has nowhere to be reported.
	_ = c.Logger.Core().Write(zapcore.Entry{Level: zap.InfoLevel, Time: time.Now(), Message: message}, fields)
}
