package modeltest

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"

	"klatch/session"
)

// This file has the two applications under test. Their handlers perform one step at a time, as they are told.

// result is what a handler observed in a step.
type result struct {
	status status
	detail string // the error message
	view   sessionBody
	cookie string // the Set-Cookie header, if the step produced one
}

// sessionBody is a session as the HTTP API shows it.
type sessionBody struct {
	ID, Version    string
	User           string
	Attributes     map[string]int
	Idle, Absolute string
	Replaced       bool
	ForwardedTo    string
}

func statusOf(code int) status {
	if code < 400 {
		return ok
	}
	return status(strconv.Itoa(code))
}

func (k kind) method() string {
	if k == action {
		return http.MethodPost
	}
	return http.MethodGet
}

func (k kind) status() int {
	if k == page {
		return http.StatusOK
	}
	return http.StatusSeeOther
}

// serveGo serves r through the middleware. It sends one result for each step, from begin to respond.
func serveGo(node *session.Manager, r *http.Request, steps <-chan step, results chan<- result) {
	first := <-steps
	w := httptest.NewRecorder()
	node.Serve(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		results <- result{status: ok}
		current := session.From(r)
		for s := range steps {
			err := cmp.Or(edit(current, s.change), perform(node, r, s))
			switch {
			case err != nil:
				results <- result{status: statusOf(session.Status(err)), detail: err.Error()}
			case s.op == respond:
				w.WriteHeader(first.kind.status())
				return
			case s.op == revoke: // leaves the session unloaded
				results <- result{status: ok}
			default:
				results <- result{status: ok, view: viewOf(current, first.looks)}
			}
		}
	}))
	results <- result{status: statusOf(w.Code), cookie: w.Header().Get("Set-Cookie")}
}

func edit(current *session.Current, c change) error {
	if c.clear {
		current.Clear()
	}
	for name, value := range c.values {
		if value == 0 {
			current.Delete(name)
		} else if err := current.Set(name, value); err != nil {
			return err
		}
	}
	if c.timeouts == (timeouts{}) {
		return nil
	}
	return current.SetTimeouts(c.idle, c.absolute)
}

func perform(node *session.Manager, r *http.Request, s step) error {
	ctx := r.Context()
	current := session.From(r)
	switch s.op {
	case load:
		return current.Load(ctx)
	case lock:
		return current.Lock(ctx)
	case save:
		return current.Save(ctx)
	case login:
		return current.Login(ctx, s.user)
	case logout:
		return current.Logout(ctx)
	case logoutOthers:
		return current.LogoutOthers(ctx)
	case revoke:
		return node.LogoutUser(ctx, s.user)
	default:
		return nil
	}
}

// unread stands for the value of an attribute that a handler has only listed.
const unread = -1

// viewOf reads a part of the session.
func viewOf(current *session.Current, looks reads) sessionBody {
	view := sessionBody{ID: current.ID(), Attributes: map[string]int{}}
	if looks.user {
		view.User = current.User()
	}
	if looks.listed {
		for _, name := range current.Keys() {
			view.Attributes[name] = unread
		}
	}
	for _, name := range looks.values {
		if current.Has(name) {
			view.Attributes[name] = current.Int(name)
		}
	}
	return view
}

// object is the body of an API call.
type object map[string]any

// remoteHandler handles one request on an application server that uses the HTTP API. Its calls alternate between the
// nodes.
type remoteHandler struct {
	nodes      [2]http.Handler
	calls      int
	exclusive  bool
	ownSecrets bool
	first      step

	cookie string
	proof  string
	lease  string
	absent bool // the visitor has no session, and may be given one
	view   sessionBody
	wrote  bool // since it has read or locked the session

	// These belong to the current step.
	retry     bool
	responds  bool
	setCookie string
}

// serve sends one result for each step.
func (h *remoteHandler) serve(steps <-chan step, results chan<- result) {
	for s := range steps {
		h.setCookie = ""
		h.retry = s.retry
		h.responds = s.op == respond
		got := h.perform(s)
		if s.op.unlocks() || got.status != ok {
			h.unlock()
		}
		got.view = h.view
		got.cookie = h.setCookie
		results <- got
	}
}

func (h *remoteHandler) perform(s step) result {
	body := bodyOf(s)
	switch s.op {
	case begin:
		return h.begin()
	case lock:
		return h.lock()
	case save, respond:
		return h.save(s.change, body)
	case login, rotate, logoutOthers:
		if h.cookie == "" {
			return h.issue("POST /v1/sessions", body)
		}
		return h.issue("POST /v1/session/rotate", body)
	case bind, unbind:
		return h.write("POST /v1/session/save", body)
	case logout:
		got := h.call("DELETE /v1/session", nil)
		h.absent = true
		h.unlock()
		h.cookie = ""
		h.view = sessionBody{}
		return got
	case revoke:
		return h.call("DELETE /v1/users/"+s.user+"/sessions", nil)
	default:
		return result{status: ok}
	}
}

func (h *remoteHandler) begin() result {
	h.absent = h.cookie == ""
	if h.absent {
		return result{status: ok}
	}
	var waited result
	if h.exclusive {
		waited = h.lock()
		if waited.status != gone && waited.status != conflict {
			return waited
		}
	}
	got := h.call("GET /v1/session", nil)
	if got.status == gone {
		h.absent = !got.view.Replaced
		got.status = ok
	}
	return got
}

func (h *remoteHandler) lock() result {
	if h.absent {
		return result{status: ok}
	}
	h.wrote = false
	return h.call("POST /v1/session/lock", object{"ttl": "10m"})
}

func (h *remoteHandler) unlock() {
	if h.lease != "" {
		h.call("DELETE /v1/session/lock", nil) // fails if the lock has ended with its session
		h.lease = ""
	}
}

func (h *remoteHandler) save(c change, body object) result {
	switch {
	case c.isZero(), h.absent && body["attributes"] == nil:
		return result{status: ok}
	case h.absent:
		return h.issue("POST /v1/sessions", body)
	}
	route := "POST /v1/session/save"
	if !h.ownSecrets && !c.clear && c.timeouts == (timeouts{}) {
		route = "PATCH /v1/session"
		body = object{}
		for name, value := range c.values {
			body[name] = value
			if value == 0 {
				body[name] = nil
			}
		}
	}
	if h.lease != "" {
		route += "?release"
	}
	got := h.write(route, body)
	if got.status == ok {
		h.lease = ""
	}
	return got
}

// issue makes a call that results in a new secret.
func (h *remoteHandler) issue(route string, body object) result {
	if h.ownSecrets {
		body["secret"] = rand.Text()
	}
	got := h.write(route, body)
	if cookie, err := http.ParseSetCookie(h.setCookie); err == nil {
		h.cookie = cookie.Value
		h.absent = false
	}
	return got
}

// write makes a call that changes the session.
func (h *remoteHandler) write(route string, body object) result {
	named := h.first.entry == snapshotAPI && !h.wrote && h.view.ID != ""
	h.wrote = true
	if !named {
		return h.callWithRetry(route, body)
	}
	snapshot := object{"version": h.view.Version, "method": h.first.kind.method()}
	body["snapshot"] = snapshot
	if got := h.callWithRetry(route, body); got.status != statusOf(http.StatusPreconditionFailed) {
		return got
	}
	snapshot["attributes"] = h.view.Attributes
	snapshot["read"] = h.first.looks.values
	if h.first.looks.listed {
		snapshot["listed"] = "names"
	}
	if h.responds {
		snapshot["status"] = h.first.kind.status()
	}
	return h.callWithRetry(route, body)
}

func (h *remoteHandler) callWithRetry(route string, body object) result {
	if !h.ownSecrets || !h.retry {
		return h.call(route, body)
	}
	key := rand.Text()
	first := h.send(route, body, key)
	// A dropped save is not remembered. If it has released the lock, its retry gets 409, and saves nothing either.
	forgotten := h.lease != "" && strings.Contains(first.Body.String(), `"outcome":"dropped"`)
	if statusOf(first.Code) != ok || forgotten {
		return h.receive(first)
	}
	return h.receive(h.send(route, body, key))
}

func (h *remoteHandler) call(route string, body object) result {
	return h.receive(h.send(route, body, ""))
}

func (h *remoteHandler) send(route string, body object, idempotencyKey string) *httptest.ResponseRecorder {
	h.calls++
	return send(h.nodes[h.calls%2], route, body, map[string]string{
		"Klatch-Session": h.cookie, "Klatch-Proof": h.proof, "Klatch-Lock": h.lease, "Idempotency-Key": idempotencyKey,
	})
}

func (h *remoteHandler) receive(w *httptest.ResponseRecorder) result {
	var body struct {
		sessionBody
		Session *sessionBody
		Detail  string
		Outcome string
	}
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil && w.Code != http.StatusNoContent {
		return result{status: "malformed", detail: err.Error()}
	}
	view := *cmp.Or(body.Session, &body.sessionBody)
	if view.ID != "" {
		h.view = view
	}
	h.proof = cmp.Or(w.Header().Get("Klatch-Proof"), h.proof)
	h.lease = cmp.Or(w.Header().Get("Klatch-Lock"), h.lease)
	h.setCookie = cmp.Or(w.Header().Get("Klatch-Set-Cookie"), h.setCookie)
	if body.Outcome == "dropped" { // even after an error, the page is served
		return result{status: ok, detail: body.Detail, view: view}
	}
	return result{status: statusOf(w.Code), detail: body.Detail, view: view}
}

// send calls the API of a node. It omits empty headers.
func send(node http.Handler, route string, body object, headers map[string]string) *httptest.ResponseRecorder {
	var encoded []byte
	if body != nil {
		encoded, _ = json.Marshal(body) // plain values cannot fail
	}
	method, path, _ := strings.Cut(route, " ")
	r, _ := http.NewRequest(method, path, bytes.NewReader(encoded)) // routes are well-formed
	r.Header.Set("Klatch-Client", "test")
	for name, value := range headers {
		if value != "" {
			r.Header.Set(name, value)
		}
	}
	w := httptest.NewRecorder()
	node.ServeHTTP(w, r)
	return w
}

// bodyOf returns the body of a call to create, save or rotate.
func bodyOf(s step) object {
	body := object{}
	if s.user != "" || s.op == unbind {
		body["user"] = s.user
	}
	if s.keepSecret {
		body["keepSecret"] = true
	}
	if s.op == logoutOthers {
		body["logoutOthers"] = true
	}
	if s.change.clear {
		body["clear"] = true
	}
	if s.change.idle != 0 {
		body["idle"] = fmt.Sprint(s.change.idle)
	}
	if s.change.absolute != 0 {
		body["absolute"] = fmt.Sprint(s.change.absolute)
	}
	set := object{}
	var deleted []string
	for name, value := range s.change.values {
		if value == 0 {
			deleted = append(deleted, name)
			body["delete"] = deleted
		} else {
			set[name] = value
			body["attributes"] = set
		}
	}
	return body
}
