package session

import "net/http"

// This file recognizes the response writers of Gin and Echo by their methods, without importing either framework. The
// module test/routers tests this against the real frameworks.

type (
	// ginWriter is a subset of gin.ResponseWriter.
	ginWriter interface {
		Status() int
		Written() bool
		WriteHeaderNow()
	}
	// echoWriter is a subset of *echo.Response.
	echoWriter interface{ Before(func()) }
	// unwrapper is a ResponseWriter that wraps another, by the convention of http.ResponseController.
	unwrapper interface{ Unwrap() http.ResponseWriter }
)

// inFramework reports whether w is, or wraps, the writer of Gin or Echo.
func inFramework(w http.ResponseWriter) bool {
	for {
		switch known := w.(type) {
		case ginWriter, echoWriter:
			return true
		case unwrapper:
			w = known.Unwrap()
		default:
			return false
		}
	}
}

// bypassed is the panic message for a wrongly written Gin adapter, which gives Gin the middleware's request but not its
// ResponseWriter. Gin then sends the response before the session is saved.
const bypassed = "klatch: session changes were lost, because Gin sent the response without the session middleware's " +
	"ResponseWriter; use engine.Use(klatchgin.Middleware(node)) or node.Middleware(engine)"

// changed reports whether the session needs a save or a new cookie.
func (c *requestState) changed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.setCookie || c.unsaved()
}
