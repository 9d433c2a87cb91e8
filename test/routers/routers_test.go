package routers

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	echo4 "github.com/labstack/echo/v4"
	middleware4 "github.com/labstack/echo/v4/middleware"
	echo5 "github.com/labstack/echo/v5"
	middleware5 "github.com/labstack/echo/v5/middleware"

	"klatch"
	"klatch/session"
	klatchecho5 "klatch/session/echo"
	klatchecho4 "klatch/session/echov4"
	klatchgin "klatch/session/gin"
)

// way is a way to install the session middleware.
type way string

const (
	around  way = "around"  // node.Middleware(router)
	use     way = "use"     // router.Use(node.Middleware), with Echo's WrapMiddleware
	adapter way = "adapter" // router.Use(klatchgin.Middleware(node)) and the like
)

// layer is a kind of middleware. Each router supplies its own implementation, if it has one.
type layer int

const (
	none layer = iota
	sessions
	recovery
	compression
	deadline       // cancels the request's context
	timeoutHandler // http.TimeoutHandler; only outside the router
)

// never is a timeout that does not fire. Scenarios expire the request's context themselves.
const never = time.Hour

// app describes an application with one route, /page.
type app struct {
	node   *klatch.Node // nil in the control
	way    way
	layers []layer // inside the router, outermost first
	visit  func(func() *session.Current)
	handle func(call)
	log    func(entry) // called by the router's outermost middleware
}

// entry is what a logging middleware sees after the handler has returned.
type entry struct {
	Route        string
	Status, Size int
}

// call gives a handler its router's own API.
type call struct {
	w      http.ResponseWriter
	r      *http.Request
	text   func(status int, body string)
	status func(int) // responds without a body
	fail   func(status int)
	stream func(step func(io.Writer) bool)
}

type router struct {
	name  string
	ways  []way
	build func(app) http.Handler
}

var routers = []router{
	{"net/http", []way{around}, buildMux},
	{"chi", []way{around, use}, buildChi},
	{"Gin", []way{around, adapter}, buildGin},
	{"Echo v4", []way{around, use, adapter}, buildEcho4},
	{"Echo v5", []way{around, use, adapter}, buildEcho5},
}

// standard returns a layer as net/http middleware.
func (a app) standard(l layer) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		switch {
		case l == sessions && a.node != nil:
			return a.node.Middleware(next)
		case l == recovery:
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				defer func() {
					if recover() != nil {
						http.Error(w, "recovered", http.StatusInternalServerError)
					}
				}()
				next.ServeHTTP(w, r)
			})
		case l == compression:
			return chimiddleware.Compress(gzip.BestSpeed)(next)
		case l == deadline:
			return chimiddleware.Timeout(never)(next)
		case l == timeoutHandler:
			return http.TimeoutHandler(next, never, "timed out")
		}
		return next
	}
}

func (a app) visitor(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.visit(func() *session.Current { return session.From(r) })
		next.ServeHTTP(w, r)
	})
}

func standardCall(w http.ResponseWriter, r *http.Request) call {
	return call{
		w: w, r: r, status: w.WriteHeader,
		text: func(status int, body string) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		},
		fail: func(status int) { http.Error(w, http.StatusText(status), status) },
		stream: func(step func(io.Writer) bool) {
			for more := true; more; w.(http.Flusher).Flush() {
				more = step(w)
			}
		},
	}
}

func (a app) ServeHTTP(w http.ResponseWriter, r *http.Request) { a.handle(standardCall(w, r)) }

func buildMux(a app) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/page", a)
	handler := a.visitor(mux)
	for _, l := range a.layers { // at most one
		handler = a.standard(l)(handler)
	}
	return handler
}

func buildChi(a app) http.Handler {
	router := chi.NewRouter()
	router.Use(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			counted := chimiddleware.NewWrapResponseWriter(w, r.ProtoMajor)
			next.ServeHTTP(counted, chimiddleware.WithLogEntry(r, quiet{}))
			a.log(entry{chi.RouteContext(r.Context()).RoutePattern(), counted.Status(), counted.BytesWritten()})
		})
	})
	for _, l := range a.layers {
		if l == recovery {
			router.Use(chimiddleware.Recoverer)
		} else {
			router.Use(a.standard(l))
		}
	}
	router.Use(a.visitor)
	router.Handle("/page", a)
	return router
}

// quiet keeps chi's Recoverer from printing.
type quiet struct{ chimiddleware.LogEntry }

func (quiet) Panic(any, []byte) {}

// ginBody diverts the body to another writer.
type ginBody struct {
	gin.ResponseWriter
	to http.ResponseWriter
}

func (w ginBody) Write(p []byte) (int, error) {
	w.to.WriteHeader(w.Status())
	return w.to.Write(p)
}

func buildGin(a app) http.Handler {
	router := gin.New()
	router.Use(func(c *gin.Context) {
		c.Next()
		a.log(entry{c.FullPath(), c.Writer.Status(), c.Writer.Size()})
	})
	for _, l := range a.layers {
		switch {
		case l == sessions && a.node != nil:
			router.Use(klatchgin.Middleware(a.node))
		case l == recovery:
			router.Use(gin.RecoveryWithWriter(nil))
		case l == compression: // Gin has neither this nor the next of its own
			router.Use(func(c *gin.Context) {
				a.standard(l)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					c.Writer = ginBody{c.Writer, w}
					c.Next()
				})).ServeHTTP(c.Writer, c.Request)
			})
		case l == deadline:
			router.Use(func(c *gin.Context) {
				ctx, cancel := context.WithTimeout(c.Request.Context(), never)
				defer cancel()
				c.Request = c.Request.WithContext(ctx)
				if c.Next(); ctx.Err() != nil {
					c.AbortWithStatus(http.StatusGatewayTimeout)
				}
			})
		}
	}
	router.Use(func(c *gin.Context) {
		a.visit(func() *session.Current {
			if a.way == adapter {
				return klatchgin.From(c)
			}
			return session.FromContext(c)
		})
	})
	router.Any("/page", func(c *gin.Context) {
		a.handle(call{
			w: c.Writer, r: c.Request, status: c.Status, fail: c.AbortWithStatus,
			text:   func(status int, body string) { c.String(status, "%s", body) },
			stream: func(step func(io.Writer) bool) { c.Stream(step) },
		})
	})
	return router
}

func buildEcho4(a app) http.Handler {
	router := echo4.New()
	router.Logger.SetOutput(io.Discard)
	router.Use(func(next echo4.HandlerFunc) echo4.HandlerFunc {
		return func(c echo4.Context) error {
			err := next(c)
			a.log(entry{c.Path(), c.Response().Status, int(c.Response().Size)})
			return err
		}
	})
	for _, l := range a.layers {
		switch {
		case l == sessions && a.way == use:
			router.Use(echo4.WrapMiddleware(a.standard(l)))
		case l == sessions && a.node != nil:
			router.Use(klatchecho4.Middleware(a.node))
		case l == recovery:
			router.Use(middleware4.RecoverWithConfig(middleware4.RecoverConfig{DisablePrintStack: true}))
		case l == compression:
			router.Use(middleware4.Gzip())
		case l == deadline:
			router.Use(middleware4.ContextTimeout(never))
		}
	}
	router.Use(func(next echo4.HandlerFunc) echo4.HandlerFunc {
		return func(c echo4.Context) error {
			a.visit(func() *session.Current { return klatchecho4.From(c) })
			return next(c)
		}
	})
	router.Any("/page", func(c echo4.Context) (err error) {
		call := standardCall(c.Response(), c.Request())
		call.text = func(status int, body string) { err = c.String(status, body) }
		call.status = func(status int) { err = c.NoContent(status) }
		call.fail = func(status int) { err = echo4.NewHTTPError(status) }
		if a.handle(call); err == nil {
			err = call.r.Context().Err()
		}
		return err
	})
	return router
}

func buildEcho5(a app) http.Handler {
	router := echo5.New()
	router.Logger = slog.New(slog.DiscardHandler)
	router.Use(func(next echo5.HandlerFunc) echo5.HandlerFunc {
		return func(c *echo5.Context) error {
			err := next(c)
			if response, _ := echo5.UnwrapResponse(c.Response()); response != nil {
				a.log(entry{c.Path(), response.Status, int(response.Size)})
			}
			return err
		}
	})
	for _, l := range a.layers {
		switch {
		case l == sessions && a.way == use:
			router.Use(echo5.WrapMiddleware(a.standard(l)))
		case l == sessions && a.node != nil:
			router.Use(klatchecho5.Middleware(a.node))
		case l == recovery:
			router.Use(middleware5.RecoverWithConfig(middleware5.RecoverConfig{DisablePrintStack: true}))
		case l == compression:
			router.Use(middleware5.Gzip())
		case l == deadline:
			router.Use(middleware5.ContextTimeout(never))
		}
	}
	router.Use(func(next echo5.HandlerFunc) echo5.HandlerFunc {
		return func(c *echo5.Context) error {
			a.visit(func() *session.Current { return klatchecho5.From(c) })
			return next(c)
		}
	})
	router.Any("/page", func(c *echo5.Context) (err error) {
		call := standardCall(c.Response(), c.Request())
		call.text = func(status int, body string) { err = c.String(status, body) }
		call.status = func(status int) { err = c.NoContent(status) }
		call.fail = func(status int) { err = echo5.NewHTTPError(status, "") }
		if a.handle(call); err == nil {
			err = call.r.Context().Err()
		}
		return err
	})
	return router
}
