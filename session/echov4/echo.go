// Package klatchecho provides klatch sessions for github.com/labstack/echo/v4. For Echo v5, use session/echo.
//
//	e := echo.New()
//	e.Use(middleware.Recover(), klatchecho.Middleware(node))
//	e.GET("/", func(c echo.Context) error {
//		return c.JSON(http.StatusOK, klatchecho.From(c).Add("visits", 1))
//	})
//
// It is a separate module, so that only programs that use Echo depend on it.
package klatchecho

import (
	"cmp"
	"net/http"

	"github.com/labstack/echo/v4"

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
		return func(c echo.Context) (err error) {
			response := c.Response()
			sent := &recorder{ResponseWriter: response.Writer, response: response}
			defer sent.report()
			node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				response.Writer = w
				c.SetRequest(r)
				// Later middleware may copy the request. The node removes the temporary files of r's form.
				defer func() { r.MultipartForm = c.Request().MultipartForm }()
				err = next(c)
			})).ServeHTTP(sent, c.Request())
			return err
		}
	}
}

// From returns the session of the request. It never returns nil; see [session.From].
func From(c echo.Context) *session.Current { return session.From(c.Request()) }

// recorder accounts for the node's own error pages in an echo.Response. They bypass it, because the session middleware
// sits below the Response, which thus keeps its hooks and its pending status.
type recorder struct {
	http.ResponseWriter
	response *echo.Response
	status   int   // as sent; 0 until then
	replaced bool  // the node's page is being sent instead of the handler's response
	size     int64 // of that page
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
	if w.replaced || !w.response.Committed { // a Response commits before it writes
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

// Before identifies w as Echo's writer to the session middleware, which then lets the HTTP error handler write.
func (w *recorder) Before(hook func()) { w.response.Before(hook) }

func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }
