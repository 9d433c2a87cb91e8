// Package adaptertest checks how the stores for scs and gorilla/sessions save requests that overlap.
package adaptertest

import (
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/pair"
	"klatch/session"
)

// Session is a library's session during a request.
type Session interface {
	Values() map[string]any
	Set(key string, value any)
	Delete(key string)
	Rotate() error
	Save() error
}

// Library returns a handler that loads its session from m, calls handle, and saves the session.
type Library func(m *session.Manager, handle func(Session)) http.Handler

// Overlap is a slow request, during which another one runs on another node: once as a page, and once as an action.
//
// A handler is a list of statements: "key=JSON" sets a value, "-key" deletes it, and the others are "clear", "rotate"
// and "save". A session is written as the handler that creates it, with sorted keys.
type Overlap struct {
	Name    string
	Strict  bool
	Method  string // of the slow request; default POST
	Initial string

	Before, Other, After string // the slow request's handler, and the other's in between

	Want    string // the session of the browser's last cookie
	Outcome string // the conflicts that the slow request's node counts; "refused" means status 409
	// Protected, if set, means that the slow request is refused if the other is an action, and is the session then.
	Protected string
}

// Run checks the overlaps that all libraries have in common, and the additional ones.
func Run(t *testing.T, library Library, additional ...Overlap) {
	gob.Register(map[string]any{})
	for _, o := range slices.Concat(overlaps, removals(), passwordResets(), additional) {
		for _, other := range []string{http.MethodGet, http.MethodPost} {
			if other == http.MethodPost && o.Protected != "" {
				o.Want, o.Outcome = o.Protected, "refused"
			}
			t.Run(o.Name+"/"+other, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { o.check(t, library, other) })
			})
		}
	}
}

func (o Overlap) check(t *testing.T, library Library, otherMethod string) {
	var opts sessiondb.Options
	opts.Settings.NoTurns = true
	if o.Strict {
		opts.Settings.Conflict = rules.Strict
	}
	nodes := pair.NewWith(t, nil, opts)
	b := &browser{t: t}
	on := func(node *session.Manager, handle func(Session)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { node.Serve(w, r, library(node, handle)) }
	}
	send := func(handle func(Session)) {
		if status := b.send(otherMethod, on(nodes[1], handle)); status != http.StatusOK {
			t.Fatalf("got status %d without a conflict, want 200", status)
		}
	}
	send(func(s Session) { execute(t, s, o.Initial) })
	status := b.send(cmp.Or(o.Method, http.MethodPost), on(nodes[0], func(slow Session) {
		execute(t, slow, o.Before)
		send(func(other Session) { execute(t, other, o.Other) })
		execute(t, slow, o.After)
	}))

	wantStatus := http.StatusOK
	if strings.HasSuffix(o.Outcome, "refused") {
		wantStatus = http.StatusConflict
	}
	synctest.Wait()
	if got := outcomes(nodes.Internal(0).Stats()); got != o.Outcome || status != wantStatus {
		t.Errorf("got status %d and the conflicts %q, want %d and %q", status, got, wantStatus, o.Outcome)
	}
	send(func(s Session) {
		if got := describe(s); got != o.Want {
			t.Errorf("session = %s, want %s", got, o.Want)
		}
	})
}

// browser keeps one cookie.
type browser struct {
	t      *testing.T
	cookie *http.Cookie
}

func (b *browser) send(method string, handler http.Handler) (status int) {
	ctx, end := context.WithCancel(b.t.Context()) // as http.Server does
	defer end()
	r := httptest.NewRequestWithContext(ctx, method, "/", nil)
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r)
	for _, cookie := range w.Result().Cookies() {
		b.cookie = cookie
	}
	return w.Code
}

func execute(t *testing.T, s Session, handler string) {
	for statement := range strings.FieldsSeq(handler) {
		var err error
		switch {
		case statement == "save":
			err = s.Save()
		case statement == "rotate":
			err = s.Rotate()
		case statement == "clear":
			for key := range s.Values() {
				s.Delete(key)
			}
		case statement[0] == '-':
			s.Delete(statement[1:])
		default:
			key, text, _ := strings.Cut(statement, "=")
			var value any
			err = json.Unmarshal([]byte(text), &value)
			s.Set(key, value)
		}
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

func describe(s Session) string {
	var statements []string
	for key, value := range s.Values() {
		text, _ := json.Marshal(value) // it has come from JSON
		statements = append(statements, fmt.Sprintf("%s=%s", key, text))
	}
	slices.Sort(statements)
	return strings.Join(statements, " ")
}

func outcomes(stats sessiondb.Stats) string {
	return strings.TrimSpace(strings.Repeat("overwritten ", int(stats.Overwritten)) +
		strings.Repeat("dropped ", int(stats.Dropped)) +
		strings.Repeat("refused ", int(stats.Refused)))
}
