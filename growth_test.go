//go:build !race

package klatch_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/internal/testkit/nodetest"
	"klatch/session"
)

// fixture is a node with a session, a document and a cache, whose size is len(keys).
type fixture struct {
	ctx        context.Context
	node       *klatch.Node
	sessions   *session.Manager
	documents  *klatch.Documents
	cache      *klatch.Cache[string, int]
	keys       []string
	values     map[string]any
	id, cookie string
}

// A use calls a method with an input of size len(f.keys), or once for each key.
type use func(f *fixture) error

func errorOf[T any](_ T, err error) error { return err }

// inRequest calls use with the session of a request.
func inRequest(use func(f *fixture, s *session.Current) error) use {
	return func(f *fixture) (err error) {
		r := httptest.NewRequestWithContext(f.ctx, http.MethodGet, "/", nil)
		r.AddCookie(&http.Cookie{Name: "klatch", Value: f.cookie})
		f.node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if s := session.From(r); !s.Has(f.keys[0]) {
				err = errors.New("the request has no session")
			} else {
				err = use(f, s)
			}
		})).ServeHTTP(httptest.NewRecorder(), r)
		return err
	}
}

// perKey calls use for each key of a request's session.
func perKey(use func(s *session.Current, key string)) use {
	return inRequest(func(f *fixture, s *session.Current) error {
		for _, key := range f.keys {
			use(s, key)
		}
		return s.Save(f.ctx)
	})
}

func (f *fixture) setAll(s *session.Session) (err error) {
	for _, key := range s.Keys() {
		s.Delete(key)
		err = errors.Join(err, s.Set(key+"x", 2))
	}
	return err
}

func (f *fixture) document() *klatch.Document {
	return &klatch.Document{Body: []byte(strings.Join(f.keys, ""))}
}

func (f *fixture) transact(tx *klatch.Tx) error {
	for _, key := range f.keys[:1+len(f.keys)/100] { // a transaction has at most 60 documents
		tx.Put(key, &klatch.Document{})
	}
	tx.Delete("old")
	return errorOf(tx.Get("doc"))
}

// uses maps public methods to a use of them.
var uses = map[string]use{
	"Manager.Create": func(f *fixture) error {
		_, _, err := f.sessions.Create(f.ctx, session.Draft{Values: f.values, User: "ann"})
		return err
	},
	"Manager.Load": func(f *fixture) error { return errorOf(f.sessions.Load(f.ctx, f.id, session.LoadOptions{})) },
	"Manager.Update Session.Keys Session.Set Session.Delete": func(f *fixture) error {
		return errorOf(f.sessions.Update(f.ctx, f.id, session.LoadOptions{}, f.setAll))
	},
	"Manager.UpdateLocked": func(f *fixture) error {
		return errorOf(f.sessions.UpdateLocked(f.ctx, f.id, session.LoadOptions{},
			func(_ context.Context, s *session.Session) error { return f.setAll(s) }))
	},
	"Manager.Delete":       func(f *fixture) error { return f.sessions.Delete(f.ctx, f.id) },
	"Manager.Devices":      func(f *fixture) error { return errorOf(f.sessions.Devices(f.ctx, "ann")) },
	"Manager.LogoutUser":   func(f *fixture) error { return f.sessions.LogoutUser(f.ctx, "ann") },
	"Manager.LogoutUserIn": func(f *fixture) error { return f.sessions.LogoutUserIn(f.ctx, "ann", "shop") },
	"Manager.List": func(f *fixture) error {
		return f.sessions.List(f.ctx, func(*session.Session) error { return nil })
	},

	"Current.String Current.Int Current.Bool Current.Time Current.Has": perKey(func(s *session.Current, key string) {
		_, _, _, _, _ = s.String(key), s.Int(key), s.Bool(key), s.Time(key), s.Has(key)
	}),
	"Node.Middleware Manager.Serve Current.Set Current.Save": perKey(func(s *session.Current, key string) {
		_ = s.Set(key, 2)
	}),

	"Current.Delete": perKey(func(s *session.Current, key string) { s.Delete(key) }),
	"Current.Add":    perKey(func(s *session.Current, key string) { s.Add(key, s.Add("sum", 1)) }),
	"Current.Append": perKey(func(s *session.Current, key string) { _ = s.Append("list", key) }),
	"Current.Keys":   inRequest(func(_ *fixture, s *session.Current) error { return errorOf(s.Keys(), nil) }),
	"Current.Login":  inRequest(func(f *fixture, s *session.Current) error { return s.Login(f.ctx, "bob") }),
	"Current.Logout": inRequest(func(f *fixture, s *session.Current) error { return s.Logout(f.ctx) }),
	"Current.Load":   inRequest(func(f *fixture, s *session.Current) error { return s.Load(f.ctx) }),
	"Current.Lock":   inRequest(func(f *fixture, s *session.Current) error { return s.Lock(f.ctx) }),
	"Current.Clear": inRequest(func(f *fixture, s *session.Current) error {
		_, err := session.Pop[any](s, f.keys[0])
		s.Clear()
		return errors.Join(err, s.Save(f.ctx))
	}),
	"Current.WithLock": inRequest(func(f *fixture, s *session.Current) error {
		return s.WithLock(f.ctx, func(context.Context) error { return nil })
	}),
	"Current.Watch": inRequest(func(f *fixture, s *session.Current) error {
		ctx, cancel := s.Watch(f.ctx)
		defer cancel()
		return ctx.Err()
	}),
	"Current.LogoutEverywhere": inRequest(func(f *fixture, s *session.Current) error {
		return s.LogoutEverywhere(f.ctx)
	}),
	"Current.LogoutOthers": inRequest(func(f *fixture, s *session.Current) error { return s.LogoutOthers(f.ctx) }),
	"Current.Remember Current.SetTimeouts": inRequest(func(_ *fixture, s *session.Current) error {
		return errors.Join(s.Remember(true), s.SetTimeouts(time.Hour, 0))
	}),

	"Documents.Get":       func(f *fixture) error { return errorOf(f.documents.Get(f.ctx, "doc")) },
	"Documents.GetLatest": func(f *fixture) error { return errorOf(f.documents.GetLatest(f.ctx, "doc")) },
	"Documents.Put":       func(f *fixture) error { return f.documents.Put(f.ctx, "new", f.document()) },
	"Documents.Delete":    func(f *fixture) error { return f.documents.Delete(f.ctx, "doc") },
	"Documents.Update": func(f *fixture) error {
		return f.documents.Update(f.ctx, "doc", func(*klatch.Document) error { return nil })
	},
	"Documents.Transact Tx.Get Tx.Put Tx.Delete": func(f *fixture) error {
		return f.documents.Transact(f.ctx, f.transact)
	},
	"Node.Once Tenant.Once":     func(f *fixture) error { return f.node.Once(f.ctx, "key", f.transact) },
	"Node.Events Tenant.Events": func(f *fixture) error { return errorOf(f.node.Events(f.ctx, "tenant")) },

	"Cache.Get":           func(f *fixture) error { return errorOf(f.cache.Get(f.ctx, strings.Join(f.keys, ""))) },
	"Cache.GetMany":       func(f *fixture) error { return errorOf(f.cache.GetMany(f.ctx, f.keys)) },
	"Cache.Stats":         func(f *fixture) error { f.cache.Stats(); return nil },
	"Cache.Invalidate":    func(f *fixture) error { return f.cache.Invalidate(f.ctx, f.keys...) },
	"Cache.InvalidateTag": func(f *fixture) error { return f.cache.InvalidateTag(f.ctx, f.keys...) },
	"Cache.InvalidateAll": func(f *fixture) error { return f.cache.InvalidateAll(f.ctx) },
}

// unmeasured lists the methods that access a field or end the node's life.
const unmeasured = "Node.Sessions Node.Documents Node.Name Node.Ready Node.ServeReady Node.Drain Node.Close " +
	"Node.Done Node.Err Node.Tenant Tenant.Sessions Tenant.Documents " +
	"Current.User Current.ID Current.Version Current.Tenant " +
	"Session.ID Session.User Session.Created Session.LastAccess Session.SetTimeouts Session.Format"

func TestMethodGrowthCoversAllMethods(t *testing.T) {
	covered := strings.Fields(unmeasured + " " + strings.Join(slices.Collect(maps.Keys(uses)), " "))
	for _, value := range []any{
		new(klatch.Node), new(klatch.Tenant), new(klatch.Documents), new(klatch.Tx), new(klatch.Cache[string, int]),
		new(session.Manager), new(session.Session), new(session.Current),
	} {
		pointer := reflect.TypeOf(value)
		name, _, _ := strings.Cut(pointer.Elem().Name(), "[")
		for i := range pointer.NumMethod() {
			if method := name + "." + pointer.Method(i).Name; !slices.Contains(covered, method) {
				t.Errorf("%s has no entry in uses", method)
			}
		}
	}
}

// Every method is linear in its input and in the record that it uses. Only List depends on other records.
func TestMethodGrowth(t *testing.T) {
	testkit.Exhaustive(t)
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		check := func(what string, n int, want growth.Order, at func(n int) (size, records int)) {
			growth.Check(t, growth.Case{
				Name: name + "/" + what, N: n, Want: want,
				Prepare: func(t *testing.T, _ *fake.Store, n int) func() {
					size, records := at(n)
					f := newFixture(t, size, records)
					return func() {
						if err := uses[name](f); err != nil {
							t.Error(err)
						}
					}
				},
			})
		}
		want := growth.Constant
		if name == "Manager.List" {
			want = growth.Linear
		}
		check("records", 10, want, func(n int) (int, int) { return 1, n })
		if !strings.HasPrefix(name, "Cache.Invalidate") { // see TestInvalidateGrowth
			check("input and record", 200, growth.Linear, func(n int) (int, int) { return n, 0 })
		}
	}
}

// One write purges up to 1024 keys, and rewrites at most the few thousand purges that the store retains. So the cost
// per key rises once after the first write, and is constant from then on.
func TestInvalidateGrowth(t *testing.T) {
	for _, name := range []string{"Cache.Invalidate", "Cache.InvalidateTag", "Cache.InvalidateAll"} {
		for _, n := range []int{100, 4096} {
			growth.Check(t, growth.Case{
				Name: fmt.Sprint(name, "/", n), N: n, Want: growth.Linear,
				Prepare: func(t *testing.T, _ *fake.Store, n int) func() {
					f := newFixture(t, 1, 0)
					f.keys = strings.Fields(growth.Repeat("k#", " ", n))
					return func() {
						if err := uses[name](f); err != nil {
							t.Error(err)
						}
					}
				},
			})
		}
	}
}

func newFixture(t *testing.T, size, records int) *fixture {
	node := nodetest.Open(t, klatch.Config{Store: growth.StoreURL, Logger: slog.New(slog.DiscardHandler)})
	f := &fixture{
		ctx: t.Context(), node: node, sessions: node.Sessions(), documents: node.Documents(),
		keys: strings.Fields(growth.Repeat("k#", " ", size)), values: map[string]any{},
	}
	f.cache = klatch.NewCache(node, "c", func(context.Context, string) (int, error) { return 1, nil },
		klatch.CacheOptions[string, int]{})
	for name := range strings.FieldsSeq(growth.Repeat("r#", " ", records)) {
		_, _, err := f.sessions.Create(f.ctx, session.Draft{User: name})
		must(t, errors.Join(err, f.documents.Put(f.ctx, name, &klatch.Document{}), errorOf(f.cache.Get(f.ctx, name))))
	}
	for _, key := range f.keys {
		f.values[key] = 1
	}
	created, cookie, err := f.sessions.Create(f.ctx, session.Draft{Values: f.values, User: "ann"})
	must(t, errors.Join(err, f.documents.Put(f.ctx, "doc", f.document())))
	f.id, f.cookie = created.ID(), cookie
	return f
}
