package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"

	"klatch/session"
)

// remoteSession is a request's session in one of the libraries.
type remoteSession interface {
	exists() bool
	get(name string) (value any, found bool)
	pop(name string) (any, error)
	names() []string
	set(name string, value any) error
	delete(name string)
	clear() error
	save() error
	user() string
	rotate(user string) error
	login(user string) error
	destroy() error
}

// userKey is the attribute in which scs and gorilla keep the user.
const userKey = "_user_id"

// serveRemote handles /remote for a library that saves by itself.
func serveRemote(w http.ResponseWriter, r *http.Request, s remoteSession) {
	respondToRemote(w, r, runHandler(r, s))
}

// handler runs the commands of one request. See ../doc.go for the protocol.
type handler struct {
	request *http.Request
	session remoteSession
	held    map[string]any // what get has returned
}

// runHandler runs the test's commands, and returns the error that it was told to throw, if any.
func runHandler(r *http.Request, s remoteSession) error {
	h := handler{request: r, session: s, held: map[string]any{}}
	return h.runUntilEnd(fmt.Sprint(s.exists()))
}

// runUntilEnd posts result, and runs commands until the end of the handler or of its locked block.
func (h handler) runUntilEnd(result string) error {
	r := h.request
	var err error
	for {
		var encoded []byte
		switch command := nextCommand(r.FormValue("id"), result); command {
		case "", "unlock":
			return nil
		case "throw":
			return err
		case "lock":
			err = session.From(r).WithLock(r.Context(), func(context.Context) error { return h.runUntilEnd("") })
		default:
			encoded, err = h.run(strings.Fields(command))
		}
		switch {
		case err == nil:
			result = string(encoded)
		case isRefusal(err):
			result = "refused"
		default:
			result = err.Error()
		}
	}
}

func isRefusal(err error) bool {
	return session.Status(err) == http.StatusConflict || errors.Is(err, session.ErrGone) ||
		errors.Is(err, session.ErrLocked)
}

func nextCommand(id, result string) string {
	response, err := http.Post(os.Getenv("GATE")+"/remote/"+id, "text/plain", strings.NewReader(result))
	if err != nil {
		log.Panic(err)
	}
	defer response.Body.Close()
	command, err := io.ReadAll(response.Body)
	if err != nil {
		log.Panic(err)
	}
	return string(command)
}

func (h handler) run(words []string) (result []byte, err error) {
	s := h.session
	switch words[0] {
	case "elsewhere":
		var other sync.WaitGroup
		other.Go(func() { result, err = h.run(words[1:]) })
		other.Wait()
		return result, err
	case "get":
		if value, found := s.get(words[1]); found {
			h.held[words[1]] = value
			return json.Marshal(value)
		}
	case "pop":
		var value any
		if value, err = s.pop(words[1]); value != nil {
			return json.Marshal(value)
		}
	case "names":
		return json.Marshal(s.names())
	case "values":
		values := map[string]any{}
		for _, name := range s.names() {
			values[name], _ = s.get(name)
		}
		return json.Marshal(values)
	case "set", "edit": // no library saves a change in place unless the handler tells it to
		var value any
		if err = json.Unmarshal([]byte(words[2]), &value); err == nil {
			err = s.set(words[1], value)
		}
	case "alter":
		object, _ := h.held[words[1]].(map[string]any)
		clear(object)
		err = json.Unmarshal([]byte(words[2]), &object)
	case "reassign":
		err = s.set(words[1], h.held[words[1]])
	case "delete":
		s.delete(words[1])
	case "clear":
		err = s.clear()
	case "save":
		err = s.save()
	case "user":
		if user := s.user(); user != "" {
			return json.Marshal(user)
		}
	case "rotate":
		err = s.rotate(words[1])
	case "login":
		err = s.login(words[1])
	case "bind":
		err = s.set(userKey, words[1])
	case "logout":
		s.delete(userKey)
	case "destroy":
		err = s.destroy()
	default:
		err = fmt.Errorf("unknown command %q", words)
	}
	return nil, err
}

func respondToRemote(w http.ResponseWriter, r *http.Request, err error) {
	if err != nil {
		http.Error(w, err.Error(), session.Status(err))
		return
	}
	w.Header().Set("Location", "/app")
	w.WriteHeader(number(r, "status", http.StatusOK))
}
