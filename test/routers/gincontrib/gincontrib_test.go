// Package gincontrib tests the wrapper for gin-contrib/sessions that docs/frameworks/go-adapters.md shows.
package gincontrib

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	"github.com/gin-contrib/sessions"
	"github.com/gin-gonic/gin"
	gsessions "github.com/gorilla/sessions"

	"klatch/klatchtest"
	"klatch/session"
	"klatch/session/gorilla"
)

func TestMain(m *testing.M) {
	gin.SetMode(gin.ReleaseMode)
	m.Run()
}

const (
	cookieName = "session"
	userKey    = "user"
)

// ginStore adapts klatch's store to gin-contrib/sessions.
type ginStore struct{ *gorilla.Store }

func (s ginStore) Options(options sessions.Options) {
	s.Store.Options = options.ToGorillaOptions()
	s.MaxAge(options.MaxAge)
}

// Middleware takes the place of sessions.Sessions.
func (s ginStore) Middleware(c *gin.Context) {
	gsessions.GetRegistry(c.Request) // later copies of the request then share one session
	sessions.Sessions(cookieName, s)(c)
}

// Login saves values, which include userKey, under a new secret, so that a planted cookie is not logged in too.
func (s ginStore) Login(c *gin.Context, values map[any]any) error {
	current, _ := s.Get(c.Request, cookieName) // if the load has failed, so does Save
	if previous, ok := current.Values[userKey]; ok && !reflect.DeepEqual(previous, values[userKey]) {
		if err := s.Logout(c); err != nil {
			return err
		}
	}
	current.ID = ""
	maps.Copy(current.Values, values)
	return current.Save(c.Request, c.Writer)
}

// Logout destroys the session, so that no request in flight can bring it back.
func (s ginStore) Logout(c *gin.Context) error {
	current, _ := s.Get(c.Request, cookieName)
	current.Options.MaxAge = -1
	err := current.Save(c.Request, c.Writer)
	clear(current.Values)
	*current.Options = *s.Store.Options // the next Save starts a new session
	return err
}

// contribSite is an application on gin-contrib/sessions whose requests bring their own handler.
type contribSite struct {
	t       *testing.T
	manager *session.Manager
	store   ginStore
	router  *gin.Engine
	method  string // of the next visits
	handler func(*gin.Context) error
}

func newContribSite(t *testing.T) *contribSite {
	node := klatchtest.Open(t)
	signingKey := make([]byte, 32)
	router := gin.New()
	store := ginStore{gorilla.New(node.Sessions(), signingKey)}
	store.User = func(values map[any]any) string {
		if user := values[userKey]; user != nil {
			return fmt.Sprint(user)
		}
		return ""
	}
	router.Use(store.Middleware)
	s := &contribSite{t: t, manager: node.Sessions(), store: store, router: router, method: http.MethodGet}
	router.Any("/", func(c *gin.Context) {
		c.Request = c.Request.WithContext(c.Request.Context()) // as middleware for tracing does
		if err := s.handler(c); err != nil {
			t.Errorf("handler: %v, want no error", err)
		}
	})
	return s
}

// visit runs handler in a request with cookie, which may be nil. It returns the cookie that the browser has afterwards.
func (s *contribSite) visit(cookie *http.Cookie, handler func(*gin.Context) error) *http.Cookie {
	request, response := httptest.NewRequest(s.method, "/", nil), httptest.NewRecorder()
	if cookie != nil {
		request.AddCookie(cookie)
	}
	s.handler = handler
	s.router.ServeHTTP(response, request)
	if cookies := response.Result().Cookies(); len(cookies) > 0 {
		return cookies[len(cookies)-1]
	}
	return cookie
}

func (s *contribSite) login(cookie *http.Cookie, user string) *http.Cookie {
	return s.visit(cookie, func(c *gin.Context) error {
		err := s.store.Login(c, map[any]any{userKey: user})
		if got := sessions.Default(c).Get("user"); got != user {
			s.t.Errorf("user after Login = %v, want %s", got, user)
		}
		return err
	})
}

func (s *contribSite) expect(what string, cookie *http.Cookie, user, cart any) {
	s.visit(cookie, func(c *gin.Context) error {
		if got := sessions.Default(c); got.Get("user") != user || got.Get("cart") != cart {
			return fmt.Errorf("%s has %v and %v instead of %v and %v",
				what, got.Get("user"), got.Get("cart"), user, cart)
		}
		return nil
	})
}

func fillCart(c *gin.Context) error {
	sessions.Default(c).Set("cart", "tea")
	return sessions.Default(c).Save()
}

func TestGinContribLoginReplacesTheCookie(t *testing.T) {
	s := newContribSite(t)
	planted := s.visit(nil, fillCart)
	ann := s.login(planted, "ann")
	s.expect("Ann's cookie", ann, "ann", "tea")
	s.visit(planted, func(c *gin.Context) error {
		if got := sessions.Default(c).Get("user"); got != nil {
			t.Errorf("user of the planted cookie = %v, want none", got)
		}
		return nil
	})
	s.expect("Bob's cookie in Ann's browser", s.login(ann, "bob"), "bob", nil)
	s.expect("Ann's cookie after Bob's login", ann, nil, nil)
	s.expect("a login from an old cookie", s.login(&http.Cookie{Name: cookieName, Value: "x"}, "cy"), "cy", nil)
}

func TestGinContribLoginKeepsItsValuesWhenTheUserChanges(t *testing.T) {
	s := newContribSite(t)
	bob := s.visit(s.visit(s.login(nil, "ann"), fillCart), func(c *gin.Context) error {
		return s.store.Login(c, map[any]any{userKey: "bob", "cart": "pen"})
	})
	s.expect("Bob's cookie in Ann's browser", bob, "bob", "pen")
}

func TestGinContribUserCanBeLoggedOutEverywhere(t *testing.T) {
	s := newContribSite(t)
	laptop, bob := s.login(nil, "ann"), s.login(nil, "bob")
	phone := s.visit(s.visit(nil, fillCart), func(c *gin.Context) error {
		sessions.Default(c).Set(userKey, "ann")
		return sessions.Default(c).Save()
	})
	if err := s.manager.LogoutUser(t.Context(), "ann"); err != nil {
		t.Fatal(err)
	}
	s.expect("Ann's cookie from Login", laptop, nil, nil)
	s.expect("Ann's cookie from Set and Save", phone, nil, nil)
	s.expect("Bob's cookie", bob, "bob", nil)
}

func TestGinContribLogoutIsFinal(t *testing.T) {
	s := newContribSite(t)
	login := func(c *gin.Context) error { return s.store.Login(c, map[any]any{userKey: "ann"}) }
	for _, test := range []struct {
		name, method string
		late         func(*gin.Context) error
		want         error
	}{
		{"action's save", http.MethodPost, fillCart, session.ErrGone},
		{"page's save", http.MethodGet, fillCart, nil}, // it is dropped
		{"action's login", http.MethodPost, login, session.ErrGone},
		{"page's login", http.MethodGet, login, session.ErrGone},
	} {
		s.method = test.method
		ann := s.login(nil, "ann")
		after := s.visit(ann, func(c *gin.Context) error {
			sessions.Default(c).Get("user")
			if got := s.visit(ann, s.store.Logout); got.MaxAge >= 0 {
				t.Errorf("cookie after Logout = %v, want an expired one", got)
			}
			if err := test.late(c); !errors.Is(err, test.want) {
				t.Errorf("%s after another request's logout: %v, want %v", test.name, err, test.want)
			}
			return nil
		})
		s.expect("the cookie after a late "+test.name, after, nil, nil)
	}
}

func TestGinContribSaveMergesNothingAndUndoesNoRemoval(t *testing.T) {
	s := newContribSite(t)
	s.store.User = nil // or a change of user would refuse the slow request
	for _, test := range []struct{ meanwhile, wantUser, wantCart any }{
		{meanwhile: "bob", wantUser: "ann", wantCart: "tea"},
		{meanwhile: nil, wantUser: nil, wantCart: nil},
	} {
		ann := s.login(nil, "ann")
		after := s.visit(ann, func(slow *gin.Context) error {
			sessions.Default(slow).Get(userKey)
			s.visit(ann, func(other *gin.Context) error {
				sessions.Default(other).Set(userKey, test.meanwhile)
				return sessions.Default(other).Save()
			})
			return fillCart(slow)
		})
		s.expect(fmt.Sprintf("the cookie after user=%v", test.meanwhile), after, test.wantUser, test.wantCart)
	}
}

func TestGinContribOptionsReachTheCookie(t *testing.T) {
	s := newContribSite(t)
	s.store.Options(sessions.Options{Path: "/shop", MaxAge: 3600})
	if got := s.login(s.login(nil, "ann"), "bob"); got.Path != "/shop" || got.MaxAge != 3600 {
		t.Errorf("cookie = %v, want Path=/shop and Max-Age=3600", got)
	}
}
