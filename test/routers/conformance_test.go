package routers

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	echo4 "github.com/labstack/echo/v4"

	"klatch"
	"klatch/internal/testkit"
	"klatch/session"
	klatchecho4 "klatch/session/echov4"
	klatchgin "klatch/session/gin"
)

// usage is what a request does with its session.
type usage struct {
	name        string
	before      int // the session's counter; 0 for a new visitor
	read, write bool
}

var usages = []usage{
	{name: "untouched", before: 1},
	{name: "read", before: 1, read: true},
	{name: "written", before: 1, read: true, write: true},
	{name: "created", read: true, write: true},
}

func (u usage) visit(t *testing.T) func(func() *session.Current) {
	return func(current func() *session.Current) {
		if u.read && current().Int("n") != u.before {
			t.Errorf("the handler reads %d, want %d", current().Int("n"), u.before)
		}
		if u.write {
			current().Add("n", 1)
		}
	}
}

// eachCase runs test for every router, way, scenario and version of HTTP.
func eachCase(t *testing.T, test func(*testing.T, *site, router, way, scenario)) {
	sites := serve(t)
	for _, router := range routers {
		for _, way := range router.ways {
			t.Run(fmt.Sprintf("%s,%s", strings.ReplaceAll(router.name, "/", ""), way), func(t *testing.T) {
				for _, s := range scenarios {
					for _, site := range sites {
						if !s.http1 || !site.EnableHTTP2 {
							t.Run(s.name+","+site.protocol, func(t *testing.T) { test(t, site, router, way, s) })
						}
					}
				}
			})
		}
	}
}

// leaksUploads reports whether the form is parsed on a copy of the request that the session middleware never sees.
func leaksUploads(r router, w way) bool { return r.name == "chi" && w == around }

func removeSessionHeaders(header http.Header) {
	header.Del("Set-Cookie")
	header.Del("Cache-Control")
	vary := slices.DeleteFunc(header["Vary"], func(name string) bool { return name == "Cookie" })
	if header.Del("Vary"); len(vary) > 0 {
		header["Vary"] = vary
	}
}

func TestResponsesMatchControl(t *testing.T) {
	node := open(t, klatch.Config{})
	eachCase(t, func(t *testing.T, site *site, router router, way way, s scenario) {
		want := site.play(t, router, app{way: way, visit: usage{}.visit(t)}, s, nil).result
		if s.want != 0 && want.Status != s.want {
			t.Fatalf("the control got %+v, want status %d", want, s.want)
		}
		for _, u := range usages {
			_, cookie := count(node, nil, u.before)
			r := site.play(t, router, app{node: node, way: way, visit: u.visit(t)}, s, cookie)
			got, saved := r.result, u.write && !s.unsaved

			set, _ := http.ParseSetCookie(got.Header.Get("Set-Cookie")) // nil if there is none
			if wantCookie := saved && !s.preempted; (set != nil) != wantCookie {
				t.Errorf("%s: got cookie %v, want one: %t", u.name, set, wantCookie)
			}
			if set != nil {
				cookie = set
			}
			if n, _ := count(node, cookie, 0); cookie != nil && (n == u.before+1) != saved {
				t.Errorf("%s: the counter went from %d to %d, want it saved: %t", u.name, u.before, n, saved)
			}
			if u.read && !s.preempted {
				if got.Header.Get("Cache-Control") != "private" || !slices.Contains(got.Header["Vary"], "Cookie") {
					t.Errorf("%s: got %v, want Cache-Control: private and Vary: Cookie", u.name, got.Header)
				}
				removeSessionHeaders(got.Header)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s:\n got %.600s\nwant %.600s", u.name, fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want))
			}
			if s.upload && !leaksUploads(router, way) {
				testkit.WaitFor(t, timeout, "no temporary files", func() bool { return len(r.uploads()) == 0 })
			}
		}
	})
}

func TestFailedSaveReplacesResponse(t *testing.T) {
	for page, body := range map[string]string{"with body": "not saved", "without body": ""} {
		t.Run(page, func(t *testing.T) {
			node := open(t, klatch.Config{
				Settings: map[string]string{"session.read-only": "/page,/unknown"},
				OnError: func(w http.ResponseWriter, _ *http.Request, _ error) {
					if w.WriteHeader(http.StatusTeapot); body != "" {
						fmt.Fprint(w, body)
					}
				},
			})
			eachCase(t, func(t *testing.T, site *site, router router, way way, s scenario) {
				if s.unsaved || s.expires || s.http1 || s.method == "HEAD" || s.name == "Streaming" {
					return // nothing is saved, or the handler depends on its own response
				}
				if s.outer == recovery && way == around {
					return // the recovery middleware appends its own output
				}
				if strings.HasPrefix(s.name, "Early hints") && router.name == "Echo v4" && way != around {
					return // Echo v4 takes a 1xx status for the final one
				}
				a := app{node: node, way: way, visit: usage{write: true}.visit(t)}
				got := site.play(t, router, a, s, nil).result
				if got.Status != http.StatusTeapot || got.Body != body || len(got.Trailer) > 0 ||
					got.Header.Get("Outer") == "" || got.Header.Get("Handler")+got.Header.Get("Set-Cookie") != "" {
					t.Errorf("got %+v, want only the error page and the outer middleware's header", got)
				}
				// Otherwise the logger is inside klatch, or reads the Response that Echo's WrapMiddleware put there.
				if way == adapter || router.name == "chi" && way == use {
					if got.Logged.Status != got.Status || got.Logged.Size != len(body) && s.outer != compression {
						t.Errorf("logged %+v, want status %d and size %d", got.Logged, got.Status, len(body))
					}
				}
			})
		})
	}
}

// A GET deletes a value, while another request changes one that it has read. A page can do without its change, but a
// redirect may be that of a logout link. So the save needs the status, which each router passes on in its own way.
func TestConflictDropsPageAndRefusesRedirect(t *testing.T) {
	node, site := open(t, klatch.Config{}), serve(t)[0]
	responses := []struct {
		name   string
		handle func(*run, call)
		want   int
	}{
		{"page", plainText, http.StatusOK},
		{"no output", func(*run, call) {}, http.StatusOK},
		{"not modified", func(_ *run, c call) { c.status(http.StatusNotModified) }, http.StatusNotModified},
		{"redirect", func(_ *run, c call) { http.Redirect(c.w, c.r, "/", http.StatusFound) }, http.StatusConflict},
		{"redirect without body", func(_ *run, c call) { c.status(http.StatusSeeOther) }, http.StatusConflict},
	}
	for _, router := range routers {
		for _, way := range router.ways {
			for _, response := range responses {
				name := fmt.Sprintf("%s, %s, %s", router.name, way, response.name)
				cookie := withSession(node, nil, func(s *session.Current) { s.Add("user", 1) })
				a := app{node: node, way: way, visit: func(current func() *session.Current) {
					current().Int("n")
					current().Delete("user")
					count(node, cookie, 1)
				}}
				got := site.play(t, router, a, scenario{method: http.MethodGet, handle: response.handle}, cookie).result
				stands := response.want != http.StatusConflict
				fromHandler := got.Header.Get("Handler")+got.Header.Get("Location") != ""
				if got.Status != response.want || fromHandler != stands {
					t.Errorf("%s: got %+v, want status %d, from the handler: %t", name, got, response.want, stands)
				}
				withSession(node, cookie, func(s *session.Current) {
					if s.Int("n") != 1 || s.Int("user") != 1 {
						t.Errorf("%s: got n=%d and user=%d, want 1 for both", name, s.Int("n"), s.Int("user"))
					}
				})
			}
		}
	}
}

func TestRejectedRequestSkipsHandler(t *testing.T) {
	node := open(t, klatch.Config{})
	for _, router := range routers {
		for _, way := range router.ways {
			r := &run{t: t}
			a := app{node: node, way: way, visit: func(func() *session.Current) {
				t.Errorf("%s, %s: the handler ran", router.name, way)
			}}
			request, response := httptest.NewRequest(http.MethodGet, "/page", nil), httptest.NewRecorder()
			request.Host = "no host"
			r.stack(router, a, scenarios[0]).ServeHTTP(response, request)
			logged := r.result.Logged
			if response.Code != http.StatusBadRequest ||
				way != around && (logged.Status != response.Code || logged.Size != response.Body.Len()) {
				t.Errorf("%s, %s: got %d %q, logged %+v; want 400 in both", router.name, way, response.Code,
					response.Body, logged)
			}
		}
	}
}

func TestAdaptersRemoveUploadsOfCopiedRequest(t *testing.T) {
	node, site := open(t, klatch.Config{}), serve(t)[0]
	for _, router := range routers {
		if router.ways[len(router.ways)-1] == adapter {
			s := scenario{inner: deadline, upload: true, handle: receive}
			r := site.play(t, router, app{node: node, way: adapter, visit: usage{}.visit(t)}, s, nil)
			testkit.WaitFor(t, timeout, "no files on "+router.name, func() bool { return len(r.uploads()) == 0 })
		}
	}
}

// The bridge passes on the request but not the writer, so a response with a body starts before the session is saved.
func TestGinBridgeWorksOrPanics(t *testing.T) {
	node := open(t, klatch.Config{})
	for _, body := range []bool{false, true} {
		var recovered any
		router := gin.New()
		router.Use(gin.CustomRecoveryWithWriter(nil, func(_ *gin.Context, p any) { recovered = p }))
		router.Use(func(c *gin.Context) {
			node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				c.Request = r
				c.Next()
			})).ServeHTTP(c.Writer, c.Request)
		})
		router.GET("/", func(c *gin.Context) {
			klatchgin.From(c).Add("n", 1)
			if c.Header("Handler", "1"); body {
				c.String(http.StatusOK, "text")
			}
		})
		response := httptest.NewRecorder()
		router.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
		sent := response.Result().Header
		loud, works := strings.Contains(fmt.Sprint(recovered), "klatchgin.Middleware"), sent.Get("Set-Cookie") != ""
		if loud != body || works == body || sent.Get("Handler") == "" {
			t.Errorf("body = %t: got panic %v and headers %v, want a panic with a body and a cookie without",
				body, recovered, sent)
		}
	}
}

func TestGinHandleContextKeepsOneSession(t *testing.T) {
	node := open(t, klatch.Config{Settings: map[string]string{"session.locking": "exclusive"}})
	router := gin.New()
	router.Use(klatchgin.Middleware(node))
	router.GET("/old", func(c *gin.Context) {
		klatchgin.From(c).Add("n", 1)
		c.Request.URL.Path = "/new"
		router.HandleContext(c)
	})
	router.GET("/new", func(c *gin.Context) { c.String(http.StatusOK, "%d", klatchgin.From(c).Add("n", 1)) })
	_, cookie := count(node, nil, 7)
	request, response := httptest.NewRequest(http.MethodGet, "/old", nil), httptest.NewRecorder()
	request.AddCookie(cookie)
	router.ServeHTTP(response, request)
	if saved, _ := count(node, cookie, 0); response.Body.String() != "9" || saved != 9 {
		t.Errorf("got status %d and body %q, and saved %d, want 9 in both", response.Code, response.Body, saved)
	}
}

func TestErrorHandlerReadsSessionPrivately(t *testing.T) {
	node := open(t, klatch.Config{})
	router := echo4.New()
	router.Use(klatchecho4.Middleware(node))
	router.HTTPErrorHandler = func(_ error, c echo4.Context) {
		_ = c.String(http.StatusNotFound, fmt.Sprint(klatchecho4.From(c).Int("n"))) // a recorder never fails
	}
	_, cookie := count(node, nil, 7)
	request, response := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
	request.AddCookie(cookie)
	router.ServeHTTP(response, request)
	if sent := response.Result().Header; response.Body.String() != "7" || sent.Get("Cache-Control") != "private" {
		t.Errorf("got %v and %q, want a private response with 7", sent, response.Body)
	}
}

func TestManualShowsMatrix(t *testing.T) {
	table := "| Scenario |"
	for _, router := range routers {
		table += " " + router.name + " |"
	}
	table += " Session changes |\n|---|" + strings.Repeat("---|", len(routers)+1) + "\n"
	for _, s := range scenarios {
		table += "| " + s.name + " |"
		for _, router := range routers {
			if table += " ✓"; s.upload && leaksUploads(router, around) {
				table += "¹"
			}
			table += " |"
		}
		switch {
		case s.unsaved:
			table += " discarded |\n"
		case s.preempted:
			table += " saved; no cookie is sent |\n"
		default:
			table += " saved |\n"
		}
	}
	const page = "README.md"
	if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), table) {
		t.Errorf("reading %s: %v; want it to contain\n%s", page, err, table)
	}
}
