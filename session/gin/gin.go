// Package klatchgin provides klatch sessions for github.com/gin-gonic/gin.
//
//	router := gin.Default()
//	router.Use(klatchgin.Middleware(node))
//	router.GET("/", func(c *gin.Context) {
//		c.String(http.StatusOK, "visit %d", klatchgin.From(c).Add("visits", 1))
//	})
//
// It is a separate module, so that only programs that use Gin depend on it.
package klatchgin

import (
	"bufio"
	"io"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"

	"klatch"
	"klatch/session"
)

// Middleware is [klatch.Node.Middleware] for the Use method of an engine or a route group.
//
// The session is saved before the response starts, or when the remaining handlers have returned. Context.Status does
// not start the response; Context.AbortWithStatus does. If the save fails, an error page replaces the response, and
// Context.Writer reports that page's status and size. If the node rejects the request, the context is aborted.
//
// Register gin.Recovery before Middleware, as gin.Default does, so that a handler that panics saves nothing.
func Middleware(node *klatch.Node) gin.HandlerFunc {
	return func(c *gin.Context) {
		admitted := false
		node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			admitted = true
			c.Request = r
			c.Writer = &writer{ResponseWriter: c.Writer, session: w}
			// Later middleware may replace the request with a copy, and the handler may parse a multipart form on that
			// copy. Put the form into r, where the session middleware finds it and removes its temporary files.
			defer func() { r.MultipartForm = c.Request.MultipartForm }()
			c.Next()
		})).ServeHTTP(c.Writer, c.Request)
		if !admitted {
			c.Abort()
		}
	}
}

// From returns the session of the request. It never returns nil; see [session.From].
func From(c *gin.Context) *session.Current { return session.From(c.Request) }

// writer replaces gin.Context.Writer. It passes every call that starts the response to the session middleware's writer,
// which saves the session first, and then writes to Gin's original writer. The original writer still holds the pending
// status, and counts the bytes that are sent.
type writer struct {
	gin.ResponseWriter
	session http.ResponseWriter // the session middleware's writer, which writes to the embedded gin.ResponseWriter
}

func (w *writer) Header() http.Header               { return w.session.Header() }
func (w *writer) Write(p []byte) (int, error)       { return w.session.Write(p) }
func (w *writer) WriteString(s string) (int, error) { return io.WriteString(w.session, s) }
func (w *writer) Unwrap() http.ResponseWriter       { return w.session }

func (w *writer) WriteHeaderNow() {
	if !w.Written() {
		w.session.WriteHeader(w.Status())
	}
	w.ResponseWriter.WriteHeaderNow()
}

func (w *writer) Flush() {
	_ = http.NewResponseController(w.session).Flush() // http.Flusher returns no error
}

func (w *writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(w.session).Hijack()
}
