// Package app is a small session-based web application for the demo cluster, load generators and tests. It listens on
// its own port.
//
//	GET    /                              counts a visit and shows the session and the nodes that served it
//	POST   /app?attributes=N&size=BYTES   creates a session
//	GET    /app[?name=]                   reads the session and returns the named attribute
//	PUT    /app[?name=&value=]            sets an attribute; a missing name or value is chosen at random
//	PUT    /app?name=&add=N               increments a numeric attribute
//	DELETE /app                           destroys the session
//
// The sleep=MS parameter adds a delay between loading and saving the session. Responses are JSON:
//
//	node, session, version   the serving node, the session ID and the session version
//	attributes, value        the number of attributes and the value of the named attribute
//	came, began, ended       times of request arrival, session load and session save, in Unix microseconds
//
// If the session no longer exists, the status is 404.
package app

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"klatch/internal/session"
	"klatch/internal/sys/clock"
	"klatch/internal/web/problem"
)

const (
	maxSleep      = time.Minute
	maxAttributes = 10_000
	maxAdd        = 1_000_000
	maxBytes      = 8 << 20 // size limit of a new session; the node has its own limit
)

// Options configure the application.
type Options struct {
	Middleware func(http.Handler) http.Handler // session middleware
	Node       string                          // node name reported in responses
}

type app struct{ Options }

// New returns the application.
func New(opts Options) http.Handler {
	a := app{opts}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /app", a.create)
	mux.HandleFunc("GET /app", a.read)
	mux.HandleFunc("PUT /app", a.update)
	mux.HandleFunc("DELETE /app", a.end)
	mux.HandleFunc("/app", func(w http.ResponseWriter, r *http.Request) {
		const allowed = "DELETE, GET, HEAD, POST, PUT"
		w.Header().Set("Allow", allowed)
		problem.MethodNotAllowed(r.Method, allowed).Write(w)
	})
	mux.HandleFunc("GET /{$}", a.home)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { problem.NotFound(r.URL.Path).Write(w) })
	return timed(opts.Middleware(begun(mux)))
}

func (a app) create(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	count, err := number(query, "attributes", 10, maxAttributes)
	if err != nil {
		problem.BadRequest("%v.", err).Write(w)
		return
	}
	size, err := number(query, "size", 100, maxBytes)
	if err != nil {
		problem.BadRequest("%v.", err).Write(w)
		return
	}
	if count*size > maxBytes {
		a.fail(w, fmt.Errorf("%w: %d attributes of %d bytes", session.ErrTooLarge, count, size))
		return
	}
	if !a.wait(w, r) {
		return
	}
	s := session.From(r)
	err = s.Logout(r.Context()) // the browser may still have an older session
	for i := range count {
		err = errors.Join(err, s.Set(fmt.Sprintf("a%d", i), randomText(size)))
	}
	if err != nil {
		a.fail(w, err)
		return
	}
	a.respond(w, r, http.StatusCreated)
}

func (a app) read(w http.ResponseWriter, r *http.Request) {
	if a.requireSession(w, r) && a.wait(w, r) {
		a.respond(w, r, http.StatusOK)
	}
}

func (a app) update(w http.ResponseWriter, r *http.Request) {
	if !a.requireSession(w, r) || !a.wait(w, r) {
		return
	}
	s := session.From(r)
	query := r.URL.Query()
	name := query.Get("name")
	if name == "" {
		name = anyName(s)
	}
	var value any = randomText(max(len(text(s, name)), 16))
	switch {
	case query.Has("add"):
		more, err := number(query, "add", 0, maxAdd)
		if err != nil {
			problem.BadRequest("%v.", err).Write(w)
			return
		}
		// Not s.Add: the locking tests need a read-modify-write.
		value = s.Int(name) + more
	case query.Has("value"):
		value = query.Get("value")
		if given := []byte(query.Get("value")); json.Valid(given) {
			value = json.RawMessage(given)
		}
	}
	if err := s.Set(name, value); err != nil {
		a.fail(w, err)
		return
	}
	a.respond(w, r, http.StatusOK)
}

func (a app) end(w http.ResponseWriter, r *http.Request) {
	if !a.requireSession(w, r) || !a.wait(w, r) {
		return
	}
	s := session.From(r)
	ended := map[string]any{"session": s.ID(), "version": s.Version().String(), "attributes": 0}
	if err := s.Logout(r.Context()); err != nil {
		a.fail(w, err)
		return
	}
	a.write(w, r, http.StatusOK, ended)
}

// requireSession reports whether the request has a session, and responds with 404 if not.
func (a app) requireSession(w http.ResponseWriter, r *http.Request) bool {
	if session.From(r).ID() != "" {
		return true
	}
	a.fail(w, session.ErrNotFound)
	return false
}

// wait sleeps for the duration in the sleep parameter. It returns false if the client disconnects, or after writing an
// error if the parameter is malformed.
func (a app) wait(w http.ResponseWriter, r *http.Request) bool {
	ms, err := number(r.URL.Query(), "sleep", 0, int(maxSleep/time.Millisecond))
	if err != nil {
		problem.BadRequest("%v.", err).Write(w)
		return false
	}
	return clock.Sleep(r.Context(), time.Duration(ms)*time.Millisecond) == nil
}

// respond saves the session and writes the response.
func (a app) respond(w http.ResponseWriter, r *http.Request, status int) {
	s := session.From(r)
	if err := s.Save(r.Context()); err != nil {
		a.fail(w, err)
		return
	}
	body := map[string]any{"session": s.ID(), "version": s.Version().String(), "attributes": len(s.Keys())}
	if name := r.URL.Query().Get("name"); s.Has(name) {
		body["value"] = text(s, name)
	}
	a.write(w, r, status, body)
}

func (a app) write(w http.ResponseWriter, r *http.Request, status int, body map[string]any) {
	times := timesOf(r)
	body["came"], body["began"], body["ended"] = times.came.UnixMicro(), times.began.UnixMicro(), time.Now().UnixMicro()
	body["node"] = a.Node
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client is gone
}

func (a app) fail(w http.ResponseWriter, err error) { problem.Of(err).Write(w) }

// number parses an integer query parameter in [0, most], returning fallback if it is missing.
func number(query url.Values, name string, fallback, most int) (int, error) {
	text := query.Get(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > most {
		return 0, fmt.Errorf("query parameter %s: use a whole number from 0 to %d", name, most)
	}
	return n, nil
}

func anyName(s *session.Current) string {
	names := s.Keys()
	if len(names) == 0 {
		return "a0"
	}
	return names[rand.IntN(len(names))]
}

// text formats an attribute for the response: strings verbatim, other values as JSON.
func text(s *session.Current, name string) string {
	if text, err := session.Get[string](s, name); err == nil {
		return text
	}
	other, _ := session.Get[json.RawMessage](s, name)
	return string(other)
}

func randomText(size int) string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	p := make([]byte, size)
	for i := range p {
		p[i] = letters[rand.IntN(len(letters))]
	}
	return string(p)
}
