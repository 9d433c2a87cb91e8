package main

import (
	"encoding/gob"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/alexedwards/scs/redisstore"
	"github.com/alexedwards/scs/v2"
	"github.com/boj/redistore"
	"github.com/gomodule/redigo/redis"
	"github.com/gorilla/sessions"

	"klatch/session"
	"klatch/session/gorilla"
	klatchscs "klatch/session/scs"
)

// remoteHandler serves /remote with the library and the store that the environment variable SESSIONS names.
func remoteHandler(manager *session.Manager) http.Handler {
	gob.Register(map[string]any{})
	key := []byte("a key for the tests of 32 bytes.")
	pool := &redis.Pool{MaxIdle: 4, Dial: func() (redis.Conn, error) { return redis.DialURL(os.Getenv("REDIS_URL")) }}
	switch os.Getenv("SESSIONS") {
	case "scs":
		user := func(values map[string]any) string { return asUser(values[userKey]) }
		return withSCS(klatchscs.New(manager, klatchscs.Options{User: user}))
	case "scs-redis":
		return withSCS(redisstore.New(pool))
	case "gorilla":
		store := gorilla.New(manager, key)
		store.User = func(values map[any]any) string { return asUser(values[userKey]) }
		return withGorilla(store)
	case "gorilla-redis":
		store, err := redistore.NewRediStoreWithPool(pool, key)
		if err != nil {
			log.Fatal(err)
		}
		return withGorilla(store)
	default:
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			serveRemote(w, r, klatchSession{session.From(r), r})
		})
	}
}

func asUser(value any) string {
	user, _ := value.(string)
	return user
}

type klatchSession struct {
	*session.Current
	r *http.Request
}

func (s klatchSession) exists() bool                     { return s.ID() != "" }
func (s klatchSession) get(name string) (any, bool)      { return attribute(s.Current, name), s.Has(name) }
func (s klatchSession) pop(name string) (any, error)     { return session.Pop[any](s.Current, name) }
func (s klatchSession) names() []string                  { return s.Keys() }
func (s klatchSession) set(name string, value any) error { return s.Set(name, value) }
func (s klatchSession) delete(name string)               { s.Delete(name) }
func (s klatchSession) save() error                      { return s.Save(s.r.Context()) }
func (s klatchSession) user() string                     { return s.User() }
func (s klatchSession) rotate(user string) error         { return s.login(user) }
func (s klatchSession) login(user string) error          { return s.Login(s.r.Context(), user) }
func (s klatchSession) destroy() error                   { return s.Logout(s.r.Context()) }

func (s klatchSession) clear() error {
	s.Clear()
	return nil
}

func withSCS(store scs.Store) http.Handler {
	manager := scs.New()
	manager.Store = store
	manager.ErrorFunc = klatchscs.ErrorFunc
	return manager.LoadAndSave(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serveRemote(w, r, scsSession{manager, r})
	}))
}

type scsSession struct {
	*scs.SessionManager
	r *http.Request
}

func (s scsSession) exists() bool                 { return s.Token(s.r.Context()) != "" }
func (s scsSession) pop(name string) (any, error) { return s.Pop(s.r.Context(), name), nil }
func (s scsSession) names() []string              { return s.Keys(s.r.Context()) }
func (s scsSession) delete(name string)           { s.Remove(s.r.Context(), name) }
func (s scsSession) clear() error                 { return s.Clear(s.r.Context()) }
func (s scsSession) rotate(string) error          { return s.RenewToken(s.r.Context()) }
func (s scsSession) user() string                 { return s.GetString(s.r.Context(), userKey) }
func (s scsSession) destroy() error               { return s.Destroy(s.r.Context()) }

func (s scsSession) login(user string) error {
	if err := s.rotate(user); err != nil {
		return err
	}
	return s.set(userKey, user)
}

func (s scsSession) get(name string) (any, bool) {
	return s.Get(s.r.Context(), name), s.Exists(s.r.Context(), name)
}

func (s scsSession) set(name string, value any) error {
	s.Put(s.r.Context(), name, value)
	return nil
}

func (s scsSession) save() error {
	_, _, err := s.Commit(s.r.Context())
	return err
}

func withGorilla(store sessions.Store) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		loaded, err := store.Get(r, "gorilla")
		s := &gorillaSession{Session: loaded, w: w, r: r}
		if err == nil {
			err = runHandler(r, s)
		}
		if err == nil && s.unsaved {
			err = s.save()
		}
		respondToRemote(w, r, err)
	}
}

type gorillaSession struct {
	*sessions.Session
	w       http.ResponseWriter
	r       *http.Request
	unsaved bool // gorilla leaves saving to the handlers that write
}

func (s *gorillaSession) exists() bool { return !s.IsNew }
func (s *gorillaSession) user() string { return asUser(s.Values[userKey]) }

func (s *gorillaSession) get(name string) (any, bool) {
	value, found := s.Values[name]
	return value, found
}

func (s *gorillaSession) pop(name string) (any, error) {
	value := s.Values[name]
	s.delete(name)
	return value, nil
}

func (s *gorillaSession) names() (names []string) {
	for name := range s.Values {
		names = append(names, fmt.Sprint(name))
	}
	return names
}

func (s *gorillaSession) set(name string, value any) error {
	s.Values[name] = value
	s.unsaved = true
	return nil
}

func (s *gorillaSession) delete(name string) {
	delete(s.Values, name)
	s.unsaved = true
}

func (s *gorillaSession) clear() error {
	clear(s.Values)
	s.unsaved = true
	return nil
}

func (s *gorillaSession) save() error {
	s.unsaved = false
	return s.Save(s.r, s.w)
}

func (s *gorillaSession) rotate(string) error {
	s.ID = ""
	return s.save()
}

func (s *gorillaSession) login(user string) error {
	s.Values[userKey] = user
	return s.rotate(user)
}

func (s *gorillaSession) destroy() error {
	s.Options.MaxAge = -1
	return s.save()
}
