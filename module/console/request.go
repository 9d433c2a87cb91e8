package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin/page"
)

// requestTimeout is the timeout for an action or a page load.
const requestTimeout = 10 * time.Second

// request is one request to the console.
type request struct {
	console *console
	http    *http.Request
	w       http.ResponseWriter
	visitor visitor

	// Set only for requests that need a permission; see authorize.
	ctx   context.Context // bounded by requestTimeout
	query url.Values
}

// handle adapts a handler to net/http.
func (c *console) handle(serve func(request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { serve(request{console: c, http: r, w: w}) }
}

// redirect sends the browser to another page.
func (r request) redirect(to string) { http.Redirect(r.w, r.http, to, http.StatusSeeOther) }

// audit records a visitor's action in the log.
func (r request) audit(message string, fields ...zap.Field) {
	access.Audit(r.console.host.Admin.Logger, r.visitor.token.Name, r.http.RemoteAddr, message, fields...)
}

// forPage returns the request as a page or an action receives it.
func (r request) forPage(ctx context.Context) page.Request {
	return page.Request{
		Request: r.http.WithContext(ctx), Query: r.query, Admin: r.console.host.Admin,
		Caller: r.visitor.token, Selected: r.visitor.tenant,
	}
}
