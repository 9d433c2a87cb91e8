package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// requestTimeout is the timeout for an action or a page load.
const requestTimeout = 10 * time.Second

// request is one request to the console.
type request struct {
	*Console
	*http.Request
	w http.ResponseWriter
	visitor

	// Set only for requests that need a permission; see authorize.
	ctx   context.Context // bounded by requestTimeout
	query url.Values
}

// handle adapts a handler to net/http.
func (c *Console) handle(serve func(request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { serve(request{Console: c, Request: r, w: w}) }
}

// redirect sends the browser to another page.
func (r request) redirect(to string) { http.Redirect(r.w, r.Request, to, http.StatusSeeOther) }

// audit records a visitor's action regardless of the log level, so that a visitor cannot cover their tracks by raising
// the level first.
func (r request) audit(message string, fields ...zap.Field) {
	who := []zap.Field{zap.String("token", r.Name()), zap.String("address", r.RemoteAddr)}
	entry := zapcore.Entry{Level: zap.InfoLevel, Time: time.Now(), Message: message}
	_ = r.Logger.Core().Write(entry, append(who, fields...)) // a logging error has nowhere to be reported
}
