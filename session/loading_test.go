package session_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/session"
	"klatch/store"
	"klatch/store/memory"
)

// faultyConnector opens the store that the running test has put into it.
type faultyConnector struct{ store *fake.Store }

var faulty faultyConnector

func init() { store.Register("faulty", func(string) (store.Connector, error) { return faulty, nil }) }

func (c faultyConnector) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	return c.store, nil
}
func (faultyConnector) String() string { return "faulty:" }
func (faultyConnector) Dir() string    { return "" }

// site is a node on a fault-injecting store, with the cookie of a logged-in user.
type site struct {
	node   *klatch.Node
	store  *fake.Store
	cookie string
}

// uncached is the cookie of a session that the node has to look up in the store.
var uncached = strings.Repeat("0", 27)

func onSite(t *testing.T, config klatch.Config, test func(*testing.T, site)) {
	synctest.Test(t, func(t *testing.T) {
		faulty.store = fake.NewStore(memory.New(memory.Options{}))
		config.Store = "faulty:"
		config.Application = "default"
		config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
		node, err := klatch.Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		_, cookie, err := node.Sessions().Create(t.Context(), session.Draft{User: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		test(t, site{node, faulty.store, cookie})
	})
}

// visit requests a page as a browser would. The handler calls use and then writes "page".
func (s site) visit(cookie string, use func(http.ResponseWriter, *http.Request)) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
	r.Header.Set("Accept", "text/html,*/*;q=0.8")
	r.Header.Set("Cookie", "klatch="+cookie)
	s.node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		use(w, r)
		_, _ = io.WriteString(w, "page")
	})).ServeHTTP(w, r)
	return w
}

func readUser(_ http.ResponseWriter, r *http.Request) { session.From(r).User() }

func TestUnusedSessionCostsNothing(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		synctest.Wait()
		s.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		before := s.store.Calls(fake.Get)
		w := s.visit(uncached, func(_ http.ResponseWriter, r *http.Request) { session.From(r).Tenant() })
		if reads := s.store.Calls(fake.Get) - before; w.Body.String() != "page" || reads != 0 {
			t.Errorf("got status %d after %d store reads, want the page without a read", w.Code, reads)
		}
		if w := s.visit(uncached, readUser); w.Code != http.StatusServiceUnavailable {
			t.Errorf("status of a page that uses the session = %d, want 503", w.Code)
		}
	})
}

// Whichever method a handler calls first, a failed load is either returned by a method that takes a context, or
// replaces the response. It never replaces the visitor's cookie.
func TestLoadFailureIsNeverSilent(t *testing.T) {
	contextType := reflect.TypeFor[context.Context]()
	for method := range reflect.TypeFor[*session.Current]().Methods() {
		if method.Name == "Tenant" || method.Name == "Save" { // these do not load
			continue
		}
		onSite(t, klatch.Config{}, func(t *testing.T, s site) {
			s.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
			var returned error
			w := s.visit(uncached, func(_ http.ResponseWriter, r *http.Request) {
				args := []reflect.Value{reflect.ValueOf(session.From(r))}
				for i := 1; i < method.Type.NumIn(); i++ {
					switch in := method.Type.In(i); {
					case in == contextType:
						args = append(args, reflect.ValueOf(t.Context()))
					case in.Kind() == reflect.String:
						args = append(args, reflect.ValueOf("x"))
					default:
						args = append(args, reflect.Zero(in))
					}
				}
				results := method.Func.Call(args)
				if len(args) > 1 && method.Type.In(1) == contextType {
					returned, _ = results[len(results)-1].Interface().(error)
				}
			})
			want := http.StatusServiceUnavailable
			if errors.Is(returned, store.ErrUnavailable) {
				want = http.StatusOK
			}
			if w.Code != want || w.Header().Get("Set-Cookie") != "" {
				t.Errorf("%s returned %v: got status %d and headers %v, want %d and no cookie",
					method.Name, returned, w.Code, w.Header(), want)
			}
		})
	}
}

func TestGetReturnsLoadError(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		s.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		s.visit(uncached, func(_ http.ResponseWriter, r *http.Request) {
			if _, err := session.Get[int](session.From(r), "n"); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("Get() error = %v, want %v", err, store.ErrUnavailable)
			}
		})
	})
}

func TestFirstUseCanComeLate(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		for name, before := range map[string]func(http.ResponseWriter, *http.Request){
			"after the header": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) },
			"without a cookie": func(_ http.ResponseWriter, r *http.Request) { r.Header.Del("Cookie") },
		} {
			s.visit(s.cookie, func(w http.ResponseWriter, r *http.Request) {
				if before(w, r); session.From(r).User() != "ann" {
					t.Errorf("User() %s = %q, want ann", name, session.From(r).User())
				}
			})
		}

		time.Sleep(10 * time.Minute) // the cache entry expires
		ctx, cancel := context.WithCancel(t.Context())
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		r.Header.Set("Cookie", "klatch="+s.cookie)
		var kept *session.Current
		s.node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { kept = session.From(r) })).
			ServeHTTP(httptest.NewRecorder(), r)
		cancel()
		if user, err := kept.User(), kept.Set("x", 1); user != "ann" || !errors.Is(err, session.ErrLate) {
			t.Errorf("after the request: User() = %q, Set() = %v, want ann and ErrLate", user, err)
		}
	})
}

func TestLogoutSurvivesDisconnectDuringLoad(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		time.Sleep(10 * time.Minute) // the cache entry expires
		s.store.Inject(fake.Get, fake.Delay(100*time.Millisecond))
		s.visit(s.cookie, func(_ http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), time.Millisecond)
			defer cancel()
			if err := session.From(r).Logout(ctx); err != nil {
				t.Errorf("Logout() = %v, want nil", err)
			}
		})
		s.visit(s.cookie, func(_ http.ResponseWriter, r *http.Request) {
			if user := session.From(r).User(); user != "" {
				t.Errorf("User() after the logout = %q, want none", user)
			}
		})
	})
}

func TestNestedMiddlewareKeepsOneSession(t *testing.T) {
	for _, locking := range []string{"optimistic", "exclusive"} {
		onSite(t, klatch.Config{Settings: map[string]string{"session.locking": locking}}, func(t *testing.T, s site) {
			for _, cookie := range []string{"", s.cookie} {
				w := s.visit(cookie, func(w http.ResponseWriter, r *http.Request) {
					session.From(r).Add("n", 1)
					s.node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						if n := session.From(r).Add("n", 1); n != 2 {
							t.Errorf("%s: the inner handler counts %d, want 2", locking, n)
						}
					})).ServeHTTP(w, r)
				})
				if cookies := w.Result().Cookies(); w.Body.String() != "page" || len(cookies) != 1 {
					t.Errorf("%s: got status %d and %d cookies, want the page and one", locking, w.Code, len(cookies))
				}
			}
		})
	}
}

// The rules for klatch's own listeners do not apply to a program's.
func TestMiddlewarePassesAllMethodsAndChunkedBodies(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		for _, method := range []string{http.MethodConnect, http.MethodTrace, http.MethodPost} {
			r, w := httptest.NewRequest(method, "/", nil), httptest.NewRecorder()
			r.TransferEncoding = []string{"chunked"}
			s.node.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
			if w.Code != http.StatusOK || len(w.Header()) > 0 {
				t.Errorf("%s: got status %d and headers %v, want 200 and none", method, w.Code, w.Header())
			}
		}
	})
}

// A node that has never reached the store does not know the tenants, but pages without a session need none.
func TestStartDuringOutageServesUnusedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faulty.store = fake.NewStore(memory.New(memory.Options{}))
		faulty.store.Inject(fake.Get|fake.Put|fake.Delete|fake.Transact, fake.Fail(store.ErrUnavailable))
		node, err := klatch.Open(klatch.Config{
			Application: "default",
			Store:       "faulty:", Logger: slog.New(slog.DiscardHandler),
			OnError: func(w http.ResponseWriter, _ *http.Request, _ error) { _, _ = io.WriteString(w, "sorry") },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		for name, test := range map[string]struct {
			use  func(*session.Current)
			want string
		}{
			"nothing": {func(*session.Current) {}, "page"},
			"User":    {func(s *session.Current) { s.User() }, "sorry"},
			"Add":     {func(s *session.Current) { s.Add("n", 1) }, "sorry"},
			"Tenant":  {func(s *session.Current) { s.Tenant() }, "sorry"},
		} {
			for _, cookie := range []string{"", uncached} {
				w := site{node: node}.visit(cookie, func(_ http.ResponseWriter, r *http.Request) {
					test.use(session.From(r))
				})
				if w.Body.String() != test.want {
					t.Errorf("using %s: got %q, want %q", name, w.Body, test.want)
				}
			}
		}
	})
}

func TestUnencodableValueIsLogged(t *testing.T) {
	var logs testkit.Log
	onSite(t, klatch.Config{Logger: logs.Logger(slog.LevelWarn)}, func(t *testing.T, s site) {
		s.visit(s.cookie, func(_ http.ResponseWriter, r *http.Request) {
			_, _ = session.From(r).Set("x", t.Name), session.From(r).Append("y", t.Name)
		})
		if n := len(logs.Lines("refused")); n != 2 {
			t.Errorf("got %d warnings about refused changes in %v, want 2", n, logs.Lines(""))
		}
	})
}

func TestDrainEndsWatches(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		s.visit(s.cookie, func(_ http.ResponseWriter, r *http.Request) {
			ctx, cancel := session.From(r).Watch(r.Context())
			defer cancel()
			s.node.Drain()
			if synctest.Wait(); !errors.Is(context.Cause(ctx), session.ErrClosed) {
				t.Errorf("Cause() after Drain = %v, want ErrClosed", context.Cause(ctx))
			}
		})
	})
}

func TestErrorPageIsForVisitors(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		s.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		w := s.visit(uncached, readUser)
		if body := w.Body.String(); !strings.HasPrefix(w.Header().Get("Content-Type"), "text/html") ||
			!strings.Contains(body, "try again") || strings.Contains(body, "store") || strings.Contains(body, "node") {
			t.Errorf("got headers %v and body %q, want a page without advice for operators", w.Header(), body)
		}
	})
}

func TestOnErrorKeepsTheSettings(t *testing.T) {
	config := klatch.Config{
		Settings: map[string]string{
			"cookie.name": "__Host-s", "cookie.same-site": "strict", "session.max-bytes": "1KiB",
		},
		OnError: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "sorry", session.Status(err))
		},
	}
	onSite(t, config, func(t *testing.T, s site) {
		set := func(size int) *httptest.ResponseRecorder {
			return s.visit("", func(_ http.ResponseWriter, r *http.Request) {
				_ = session.From(r).Set("x", strings.Repeat("x", size))
			})
		}
		if cookie := set(1).Header().Get("Set-Cookie"); !strings.HasPrefix(cookie, "__Host-s=") ||
			!strings.HasSuffix(cookie, "Secure; SameSite=Strict") {
			t.Errorf("Set-Cookie = %q, want __Host-s with Secure and SameSite=Strict", cookie)
		}
		if w := set(2000); w.Code != http.StatusRequestEntityTooLarge || w.Body.String() != "sorry\n" {
			t.Errorf("got status %d and body %q, want 413 from OnError", w.Code, w.Body)
		}
	})
}

func TestNodeCompressesAndHidesAttributeNamesFromVisitors(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		for size, want := range map[int]int{2 << 20: http.StatusOK, 5 << 20: http.StatusRequestEntityTooLarge} {
			w := s.visit("", func(_ http.ResponseWriter, r *http.Request) {
				r.Header.Set("Accept", "application/json")
				_ = session.From(r).Set("fraudScores", strings.Repeat("x", size))
			})
			body := w.Body.String()
			if w.Code != want || strings.Contains(body, "fraudScores") ||
				want != http.StatusOK && !strings.Contains(body, "session too large") {
				t.Errorf("%d bytes: got status %d and %q, want %d without the attribute", size, w.Code, body, want)
			}
		}
	})
}

func TestOutageMarksResponses(t *testing.T) {
	onSite(t, klatch.Config{}, func(t *testing.T, s site) {
		for _, step := range []struct {
			fault fake.Fault
			want  string
		}{{nil, ""}, {fake.Fail(store.ErrUnavailable), "store"}, {nil, ""}} {
			s.store.Inject(fake.Get|fake.Put|fake.Delete|fake.Transact, step.fault)
			time.Sleep(10 * time.Second)
			w := s.visit(s.cookie, readUser)
			if got := w.Header().Get("Klatch-Degraded"); got != step.want || w.Body.String() != "page" {
				t.Errorf("got status %d and Klatch-Degraded %q, want the page and %q", w.Code, got, step.want)
			}
		}
	})
}
