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
	respondToRemote(w, r, runCommands(r, s, fmt.Sprint(s.exists())))
}

// runCommands runs the test's commands, and returns the error that it was told to throw, if any. result is the first
// one to post. See ../doc.go for the protocol.
func runCommands(r *http.Request, s remoteSession, result string) error {
	var err error
	for {
		var encoded []byte
		switch command := nextCommand(r.FormValue("id"), result); command {
		case "", "unlock":
			return nil
		case "throw":
			return err
		case "lock":
			err = session.From(r).WithLock(r.Context(), func(context.Context) error { return runCommands(r, s, "") })
		default:
			encoded, err = runCommand(s, command)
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

func runCommand(s remoteSession, command string) (result []byte, err error) {
	switch words := strings.Fields(command); words[0] {
	case "get":
		if value, found := s.get(words[1]); found {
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
	case "logout":
		s.delete(userKey)
	case "destroy":
		err = s.destroy()
	default:
		err = fmt.Errorf("unknown command %q", command)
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
