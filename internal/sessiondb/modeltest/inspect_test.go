package modeltest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"klatch/internal/sessiondb"
)

// This file compares the nodes' cookies and sessions with the model's.

// checkCookie checks that klatch sets only the cookie of the request's own, live secret, and that only a logout deletes
// the cookie.
func (w *world) checkCookie(v *visit, header string) (err error) {
	if header == "" {
		return nil
	}
	if v.setCookie, err = http.ParseSetCookie(header); err != nil {
		return err
	}
	if v.setCookie.MaxAge < 0 {
		if !v.loggedOut || v.secret.live() {
			return fmt.Errorf("r%d deletes the cookie", v.current.request)
		}
	} else if n := w.numberOf(v.setCookie); !v.secret.live() || n != v.secret.number {
		return fmt.Errorf("r%d sets the cookie of S%d, which is not its live session", v.current.request, n)
	}
	return nil
}

// inspect compares what a new request would get for each secret and user.
func (w *world) inspect(node int) error {
	for _, s := range w.model.secrets {
		var want state
		got := w.read(node, s).view
		s = s.resolved()
		if r := (request{secret: s, began: w.model.now}); r.mayRead() {
			want = s.state
		}
		if got, want := w.describe(got), describe(s, want); got != want {
			return fmt.Errorf("n%d has %q, want %q", node+1, got, want)
		}
		if s.live() && (parseTimeout(got.Idle) != s.idle || parseTimeout(got.Absolute) != s.absolute) {
			return fmt.Errorf("S%d has idle=%s, absolute=%s, want %s",
				s.number, got.Idle, got.Absolute, change{timeouts: s.timeouts})
		}
	}
	for _, user := range users {
		if err := w.inspectUser(node, user); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) inspectUser(node int, user string) error {
	var listed struct{ Sessions []sessionBody }
	response := send(w.apis[node], "GET /v1/users/"+user+"/sessions", nil, nil)
	if err := json.Unmarshal(response.Body.Bytes(), &listed); err != nil {
		return err
	}
	var got, want []int
	for _, s := range listed.Sessions {
		got = append(got, w.number(s.ID))
	}
	for _, s := range w.model.devices(user) {
		want = append(want, s.number)
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("n%d lists the sessions %v for %s, want %v", node+1, got, user, want)
	}
	return nil
}

// read reads a session without resetting its idle timeout.
func (w *world) read(node int, s *secret) result {
	return new(remoteHandler).receive(send(w.apis[node], "GET /v1/sessions/"+w.ids[s.number-1]+"?passive", nil, nil))
}

// number returns the number that the model has for the session with the given ID.
func (w *world) number(id string) int {
	if !slices.Contains(w.ids, id) {
		w.ids = append(w.ids, id)
	}
	return slices.Index(w.ids, id) + 1
}

func (w *world) numberOf(cookie *http.Cookie) int {
	token, _ := sessiondb.ParseToken(cookie.Value) // a malformed one gets a number that the model does not expect
	return w.number(token.Secret.ID())
}

func (w *world) describe(s sessionBody) string {
	if (s.ID == "" || s.Version == "0") && s.User == "" && len(s.Attributes) == 0 { // see model.load for version 0
		return ""
	}
	return fmt.Sprintf("S%d %s{%s}", w.number(cmp.Or(s.ForwardedTo, s.ID)), s.User, change{values: s.Attributes})
}

// describe formats a view of s, as in "S2 ann{a=1}". It returns "" for the view of a visitor without a session.
func describe(s *secret, view state) string {
	if view.timeouts == (timeouts{}) {
		return ""
	}
	return fmt.Sprintf("S%d %s{%s}", s.number, view.user, change{values: view.values})
}

func parseTimeout(text string) time.Duration {
	d, _ := time.ParseDuration(text) // zero for "never"
	return d
}
