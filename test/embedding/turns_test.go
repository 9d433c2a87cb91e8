package embedding

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/nodetest"
	"klatch/proto"
	"klatch/session"
)

const (
	quarter = 250 * time.Millisecond
	slack   = 100 * time.Millisecond // covers the network's delays, and the spacing of together
)

// overlappingPosts are POSTs of one session that must all succeed. path is unique to the row.
var overlappingPosts = []struct {
	name           string
	count, items   int           // the requests, and the items that they leave in the cart
	unknown, known time.Duration // how long they take, before and after the nodes have seen their routes
	request        func(b *shopper, path string, i int) (status int)
}{
	{"cart", 2, 2, 2 * quarter, 2 * quarter, addItem},
	{"uploads", 20, 20, 20 * quarter, 20 * quarter, addItem},
	{"payment", 2, 1, 5 * time.Second, 5 * time.Second, func(b *shopper, path string, _ int) int {
		return b.post(path, func(v visit) {
			if len(v.list("cart")) == 0 {
				v.add("cart", "receipt", 5*time.Second) // a second charge would get 409, or take longer
			}
		})
	}},
	{"queries", 6, 0, 2 * quarter, quarter, query(func(visit, int) {})},
	{"stamps", 6, 0, 2 * quarter, quarter, query(func(v visit, _ int) { v.set("seen", time.Now()) })},
	{"refreshes", 6, 0, 6 * quarter, 6 * quarter, query(func(v visit, i int) { v.set("oauth", newOAuthToken(i)) })},
	{"flashes", 6, 0, 2 * quarter, quarter, query(func(v visit, i int) { v.add("flash", fmt.Sprint(i), 0) })},
	{"logouts", 2, 0, 2 * quarter, 2 * quarter, query(func(v visit, _ int) { v.logout() })},
	{"rolling", 6, 1, 5 * time.Second, 5*time.Second + 2*quarter, func(b *shopper, path string, i int) int {
		if i > 0 {
			time.Sleep(time.Duration(i) * 2 * quarter)
			return query(func(v visit, i int) { v.set("oauth", newOAuthToken(i)) })(b, path+"/ping", i)
		}
		return b.post(path, func(v visit) {
			v.add("cart", "report", 5*time.Second-3*quarter)
			v.set("oauth", newOAuthToken(i))
		})
	}},
	{"poll", 2, 1, 2*time.Second + quarter, quarter, func(b *shopper, path string, i int) int {
		if i > 0 {
			return addItem(b, path+"/add", i)
		}
		open := make(chan int, 1)
		go func() {
			open <- b.post(path, func(v visit) {
				v.list("cart")
				time.Sleep(pollTime)
			})
		}()
		b.t.Cleanup(func() {
			if status := <-open; status != http.StatusOK {
				b.t.Errorf("a long poll got status %d, want 200", status)
			}
		})
		return http.StatusOK
	}},
	{"loopback", 1, 1, 2*time.Second + quarter, quarter, func(b *shopper, path string, i int) int {
		var inner int
		outer := b.post(path, func(v visit) {
			v.list("cart")
			inner = addItem(b, path+"/inner", i)
		})
		return max(outer, inner)
	}},
}

const pollTime = 3 * time.Second

func addItem(b *shopper, path string, i int) (status int) {
	return b.post(path, func(v visit) { v.add("cart", fmt.Sprint(i), quarter) })
}

func query(then func(v visit, i int)) func(*shopper, string, int) int {
	return func(b *shopper, path string, i int) int {
		return b.post(path, func(v visit) {
			v.list("cart")
			time.Sleep(quarter)
			then(v, i)
		})
	}
}

func TestTurnsKeepOverlappingPostsApart(t *testing.T) {
	testkit.Exhaustive(t)
	for name, library := range sessionLibraries {
		onSites(t, name, library, "on", func(s *site) {
			for _, row := range overlappingPosts {
				path := "/" + row.name
				check := func(routes string, limit time.Duration) {
					b := s.newShopper()
					statuses, took := together(row.count, func(i int) int { return row.request(b, path, i) })
					if cart := b.stored("cart"); !allOK(statuses) || len(cart) != row.items || took > limit+slack {
						s.t.Errorf("%s on %s routes: got %v and the cart %v after %v, want 200 and %d items after %v",
							row.name, routes, statuses, cart, took, row.items, limit)
					}
				}
				check("unknown", row.unknown)
				together(60, func(int) int { // other visitors, enough for 16 waits on each node in any order
					b := s.newShopper()
					together(min(row.count, 3), func(i int) int { return row.request(b, path, i) })
					return 0
				})
				time.Sleep(pollTime)
				check("known", row.known)
			}
			time.Sleep(pollTime)
		})
	}
}

func TestTurnsAreNeededToKeepBothClicks(t *testing.T) {
	for name, library := range sessionLibraries {
		onSites(t, name, library, "off", func(s *site) {
			b := s.newShopper()
			statuses, _ := together(2, func(i int) int { return addItem(b, "/cart", i) })
			if got := fmt.Sprint(statuses, b.stored("cart")); got != "[200 409] [0]" {
				s.t.Errorf("got the statuses and the cart %s, want [200 409] [0]", got)
			}
		})
	}
}

func TestTurnsCostNoStoreOperation(t *testing.T) {
	for name, library := range sessionLibraries {
		onSites(t, name, library, "on", func(s *site) {
			cost := func(method string) (reads, writes int) {
				b := s.newShopper()
				time.Sleep(time.Second)
				count := func(op *fake.Op) error {
					s.mu.Lock()
					for _, key := range append([]proto.Key{op.Key}, op.Keys...) {
						switch {
						case key.Kind != proto.KindSession:
						case op.Method == fake.Get:
							reads++
						default:
							writes++
						}
					}
					s.mu.Unlock()
					return op.Apply()
				}
				for _, link := range nodetest.Shared.Links {
					link.Inject(fake.Get|fake.Put, count)
				}
				for range 30 {
					b.send(s.t.Context(), method, "/cart", func(v visit) { v.add("cart", "tea", 0) })
					time.Sleep(slack)
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				return reads, writes
			}
			pageReads, _ := cost(http.MethodGet)
			if reads, writes := cost(http.MethodPost); reads > pageReads || writes != 30 {
				s.t.Errorf("30 POSTs cost %d reads and %d writes, want at most %d and 30", reads, writes, pageReads)
			}
		})
	}
}

// Each handler goes on for longer than the second request may take.
func TestTurnEndsBeforeItsHandler(t *testing.T) {
	handlers := map[string]func(http.ResponseWriter, *http.Request) error{
		"stream": func(w http.ResponseWriter, _ *http.Request) error { return http.NewResponseController(w).Flush() },
		"hijack": func(w http.ResponseWriter, _ *http.Request) error {
			_, _, _ = http.NewResponseController(w).Hijack() // which a recorder refuses, after the final save
			return nil
		},
		"login": func(_ http.ResponseWriter, r *http.Request) error {
			return session.From(r).Login(r.Context(), "ann")
		},
		"logout": func(_ http.ResponseWriter, r *http.Request) error { return session.From(r).Logout(r.Context()) },
		"panic":  func(http.ResponseWriter, *http.Request) error { panic(http.ErrAbortHandler) },
	}
	onSites(t, "middleware", withMiddleware, "on", func(s *site) {
		for name, handle := range handlers {
			b := s.newShopper()
			first := httptest.NewRequest(http.MethodPost, "/"+name, nil)
			first.AddCookie(b.cookie)
			var waited time.Duration
			together(2, func(i int) int {
				if i == 1 {
					began := time.Now()
					time.Sleep(slack)
					return b.post("/"+name, func(v visit) {
						v.list("cart")
						waited = time.Since(began)
					})
				}
				defer func() { _ = recover() }()
				s.nodes[0].Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					session.From(r).Has("cart")
					time.Sleep(quarter)
					report(s.t, handle(w, r))
					time.Sleep(time.Second)
				})).ServeHTTP(httptest.NewRecorder(), first)
				return 0
			})
			if (waited - quarter).Abs() > slack {
				s.t.Errorf("%s: the second request waited for %v, want %v", name, waited, quarter)
			}
		}
	})
}

func TestWaitForTurnEndsEarly(t *testing.T) {
	onSites(t, "middleware", withMiddleware, "on", func(s *site) {
		read := func(v visit) { v.list("cart") }
		for name, test := range map[string]struct {
			want   time.Duration
			second func(ctx context.Context, b *shopper, path string) int
		}{
			"page": {0, func(ctx context.Context, b *shopper, path string) int {
				return b.send(ctx, http.MethodGet, path, read)
			}},
			"lock": {3 * time.Second, func(_ context.Context, b *shopper, path string) int {
				return b.post(path, func(v visit) { report(s.t, session.From(v.Request).Lock(v.Context())) })
			}},
			"disconnect": {time.Second, func(ctx context.Context, b *shopper, path string) int {
				ctx, disconnect := context.WithCancel(ctx)
				time.AfterFunc(time.Second, disconnect)
				return b.send(ctx, http.MethodPost, path, func(v visit) {
					report(s.t, session.From(v.Request).Load(context.Background()))
				})
			}},
			"deadline": {time.Second, func(ctx context.Context, b *shopper, path string) int {
				ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
				defer cancel()
				return b.send(ctx, http.MethodPost, path, read)
			}},
			"server": {time.Second, func(ctx context.Context, b *shopper, path string) int {
				ctx = context.WithValue(ctx, http.ServerContextKey, &http.Server{WriteTimeout: 2 * time.Second})
				return b.send(ctx, http.MethodPost, path, read)
			}},
		} {
			b := s.newShopper()
			var took time.Duration
			statuses, _ := together(2, func(i int) int {
				if i == 0 {
					return b.post("/"+name, func(v visit) { v.add("cart", "tea", 3*time.Second) })
				}
				began := time.Now()
				defer func() { took = time.Since(began) }()
				return test.second(s.t.Context(), b, "/"+name)
			})
			if !allOK(statuses) || (took-test.want).Abs() > slack {
				s.t.Errorf("%s: got %v, the second after %v, want 200 after %v", name, statuses, took, test.want)
			}
		}
	})
}

// A browser abandons the first request of a double click, whose handler goes on.
func TestTurnOutlastsADisconnect(t *testing.T) {
	for _, name := range []string{"middleware", "gorilla"} { // scs saves nothing after a disconnect
		onSites(t, name, sessionLibraries[name], "on", func(s *site) {
			b := s.newShopper()
			abandoned, disconnect := context.WithTimeout(s.t.Context(), quarter)
			defer disconnect()
			statuses, _ := together(2, func(i int) int {
				ctx := []context.Context{abandoned, s.t.Context()}[i]
				add := func(v visit) { v.add("cart", fmt.Sprint(i), time.Second) }
				return b.send(ctx, http.MethodPost, "/cart", add)
			})
			if got := fmt.Sprint(statuses, b.stored("cart")); got != "[200 200] [0 1]" {
				s.t.Errorf("got the statuses and the cart %s, want [200 200] [0 1]", got)
			}
		})
	}
}
