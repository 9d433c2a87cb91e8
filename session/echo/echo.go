// Package klatchecho provides klatch sessions for github.com/labstack/echo/v5. For Echo v4, use session/echov4.
//
//	e := echo.New()
//	e.Use(middleware.Recover(), klatchecho.Middleware(node))
//	e.GET("/", func(c *echo.Context) error {
//		return c.JSON(http.StatusOK, klatchecho.From(c).Add("visits", 1))
//	})
//
// It is a separate module, so that only programs that use Echo depend on it.
package klatchecho

import (
	"cmp"
	"net/http"

	"github.com/labstack/echo/v5"

	"klatch"
	"klatch/session"
)

// Middleware is [klatch.Node.Middleware] for the Use method of an Echo instance or a group.
//
// The session is saved before the response starts, or when the handler returns, even with an error. The HTTP error
// handler runs later, so it can read the session but not change it. If the save fails, an error page replaces the
// response, and echo.Response reports that page's status and size.
//
// Register middleware.Recover before Middleware, so that a handler that panics saves nothing.
func Middleware(node *klatch.Node) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) (err error) {
			response, err := echo.UnwrapResponse(c.Response())
			if err != nil {
				return err
			}
			sent := &recorder{ResponseWriter: response.ResponseWriter, response: response}
			defer sent.report()
			node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				response.ResponseWriter = w
				c.SetRequest(r)
				// Later middleware may replace the request with a copy, and the handler may parse a multipart form on
				// that copy. Put the form into r, where the session middleware finds it and removes its temporary
				// files.
				defer func() { r.MultipartForm = c.Request().MultipartForm }()
				err = next(c)
			})).ServeHTTP(sent, c.Request())
			return err
		}
	}
}

// From returns the session of the request. It never returns nil; see [session.From].
func From(c *echo.Context) *session.Current { return session.From(c.Request()) }

// recorder updates the status and size in an echo.Response when the session middleware sends an error page.
//
// The handler's output passes through the echo.Response, the session middleware's writer and the recorder, in that
// order, so that the Response's hooks and pending status work as usual. An error page starts at the second step, so the
// Response does not see it.
type recorder struct {
	http.ResponseWriter
	response *echo.Response
	status   int   // the status that was sent to the client; 0 if none has been sent yet
	replaced bool  // klatch's error page is being sent instead of the handler's response
	size     int64 // the bytes of the error page written so far
}

func (w *recorder) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.replaced = status != w.response.Status
		w.status, w.response.Status = status, status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *recorder) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	// An echo.Response sets Committed before it writes. A write without that flag therefore comes from klatch's error
	// page.
	if w.replaced || !w.response.Committed {
		w.status = cmp.Or(w.status, http.StatusOK)
		w.replaced = true
		w.size += int64(n)
		w.response.Size = w.size
	}
	return n, err
}

// report marks the Response as committed if a status was sent, so that the HTTP error handler adds nothing.
func (w *recorder) report() {
	if w.status != 0 {
		w.response.Status, w.response.Committed = w.status, true
	}
	if w.replaced {
		w.response.Size = w.size
	}
}

// Before exists because the session middleware recognizes Echo by a writer that has this method. The middleware
// normally refuses writes once the handler has returned. Inside Echo it allows them, because Echo's HTTP error handler
// writes its response after that point.
func (w *recorder) Before(hook func()) { w.response.Before(hook) }

func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }
