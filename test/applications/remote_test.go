//go:build e2e

package applications

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit/serialtest"
)

// userAttributes are where the command login puts the user, and Flask's lifetime flag. Handlers do not see them.
var userAttributes = []string{"passport", "_auth_user_id", "_user_id", "_permanent"}

// remote is a request to /remote, whose handler waits for the test's next command. See doc.go for the protocol.
type remote struct {
	t        *testing.T
	found    bool     // it has loaded a session
	refused  bool     // a command has failed, so it runs no more
	status   int      // of its response, unless the save fails
	objects  []string // the attributes whose objects it has read or assigned
	commands chan string
	results  chan string
	response chan page
}

// sendRemote sends a request to /remote or /locked/remote, and returns at once.
func (b browser) sendRemote(method, path string, status int) *remote {
	r := &remote{
		t: b.t, status: status,
		commands: make(chan string, 1), results: make(chan string, 1), response: make(chan page, 1),
	}
	id := rand.Text()
	b.site.remotes.Store(id, r)
	go func() { r.response <- b.try(fmt.Sprintf("%s %s?id=%s&status=%d", method, path, id, status)) }()
	return r
}

// remote begins a request, and returns once its handler has loaded the session.
func (b browser) remote(method string, status int) *remote {
	b.t.Helper()
	return b.remoteAt(method, "/remote", status)
}

func (b browser) remoteAt(method, path string, status int) *remote {
	b.t.Helper()
	r := b.sendRemote(method, path, status)
	select {
	case result := <-r.results:
		r.found = result == "true"
	case p := <-r.response:
		b.t.Fatalf("%s, want it to wait for a command", p.summary)
	}
	return r
}

func (b browser) remotePost() *remote { return b.remote(http.MethodPost, http.StatusOK) }

func (s *site) serveRemote(w http.ResponseWriter, request *http.Request) {
	found, _ := s.remotes.Load(request.PathValue("id"))
	r := found.(*remote)
	result, err := io.ReadAll(request.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	select {
	case r.results <- string(result):
	case <-r.t.Context().Done():
	}
	select {
	case command := <-r.commands:
		fmt.Fprint(w, command)
	case <-r.t.Context().Done():
	}
}

// run runs a command, and returns its result in the form of [serialtest.State].
func (r *remote) run(words ...string) (result string) {
	r.t.Helper()
	if r.refused {
		return ""
	}
	r.commands <- strings.Join(words, " ")
	select {
	case result = <-r.results:
	case p := <-r.response:
		// Tomcat responds as soon as a save is refused, while the handler is still running.
		r.response <- p.want(r.t, http.StatusConflict)
		result = "refused"
	}
	r.refused = result == "refused"
	if r.refused || result == "" {
		return ""
	}
	normalized, err := json.Marshal(decode[any](r.t, result))
	check(r.t, err)
	return string(normalized)
}

// decode decodes the result of a command. An empty one gives the zero value.
func decode[T any](t *testing.T, result string) (value T) {
	t.Helper()
	if result != "" && json.Unmarshal([]byte(result), &value) != nil {
		t.Fatalf("a command returned %s, want JSON for a %T", result, value)
	}
	return value
}

// finish ends the handler.
func (r *remote) finish() page {
	close(r.commands)
	return <-r.response
}

func (r *remote) holds(name string) bool { return slices.Contains(r.objects, name) }

func (r *remote) noteObject(name, value string) {
	if strings.HasPrefix(value, "{") {
		r.objects = append(r.objects, name)
	}
}

func (r *remote) Get(name string) string {
	value := r.run("get", name)
	r.noteObject(name, value)
	return value
}

func (r *remote) Set(name, value string) {
	r.run("set", name, value)
	r.noteObject(name, value)
}

func (r *remote) Edit(name, object string) { r.run("edit", name, object) }
func (r *remote) PutBack(name, _ string)   { r.run("reassign", name) }
func (r *remote) Delete(name string)       { r.run("delete", name) }
func (r *remote) Clear()                   { r.run("clear") }

func (r *remote) Save() bool {
	r.run("save")
	return !r.refused
}

func (r *remote) Names() []string {
	names := decode[[]string](r.t, r.run("names"))
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(userAttributes, name) })
}

func (r *remote) Values() serialtest.State {
	state := serialtest.State{}
	for name, value := range decode[map[string]json.RawMessage](r.t, r.run("values")) {
		if !slices.Contains(userAttributes, name) {
			state[name] = string(value)
			r.noteObject(name, state[name])
		}
	}
	return state
}

// visitWith returns a browser whose session has these attributes.
func (s *site) visitWith(t *testing.T, state serialtest.State) browser {
	t.Helper()
	b := s.browser(t)
	r := b.at(0).remotePost()
	for name, value := range state {
		r.Set(name, value)
	}
	r.finish().want(t, http.StatusOK)
	b.wantStored(state)
	return b
}

// observer is the index of a third server, which only reads sessions. On the other two, a request could see the unsaved
// changes of another in the same JVM.
const observer = 2

// stored returns the attributes of the browser's session, or nil if it has none.
func (b browser) stored() (state serialtest.State) {
	b.t.Helper()
	r := b.clone().at(observer).remote(http.MethodGet, http.StatusOK)
	if r.found {
		state = r.Values()
	}
	r.finish().want(b.t, http.StatusOK)
	return state
}

func (b browser) wantStored(want serialtest.State) {
	b.t.Helper()
	if got := b.stored(); !maps.Equal(got, want) {
		b.t.Errorf("session = %v, want %v", got, want)
	}
}
