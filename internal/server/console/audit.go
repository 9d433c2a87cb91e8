package console

import (
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// audit logs what a visitor has done, at any level of the log. Otherwise a visitor could raise the level first, and leave no trace.
func (c *Console) audit(message string, fields ...zap.Field) {
	_ = c.Logger.Core().Write(zapcore.Entry{Level: zap.InfoLevel, Time: time.Now(), Message: message}, fields) // only the log could tell of an error
}
