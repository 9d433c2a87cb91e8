// Command go is the Go application of the scenario suite. It embeds a node, whose settings are a JSON object in the
// environment variable SETTINGS, and serves that node's metrics at /metrics.
package main

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	mathrand "math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"klatch"
	"klatch/server"
	"klatch/session"
	_ "klatch/store/embedded"
	_ "klatch/store/postgres"
)

func main() {
	servers := server.New(server.Options{})
	config := klatch.Config{Servers: servers}
	if err := json.Unmarshal([]byte(os.Getenv("SETTINGS")), &config.Settings); err != nil {
		log.Fatal(err)
	}
	config.Application = cmp.Or(os.Getenv("APPLICATION"), "default")
	node, err := klatch.Open(config)
	if err != nil {
		log.Fatal(err)
	}

	pages := http.NewServeMux()
	pages.HandleFunc("GET /style.css", func(http.ResponseWriter, *http.Request) {})
	pages.HandleFunc("POST /login", login)
	pages.HandleFunc("POST /logout", logout)
	pages.HandleFunc("POST /renew", renew)
	remote := remoteHandler(node.Sessions())
	pages.Handle("/remote", remote)
	pages.Handle("/remote/", remote)
	pages.Handle("/locked/remote", remote)
	pages.Handle("PUT /tokens", change(expireToken))
	pages.Handle("/api", stamp(callAPI))
	pages.Handle("/locked/api", stamp(callAPI))
	pages.Handle("POST /app", change(create))
	pages.Handle("GET /app", change(func(*http.Request, *session.Current) error { return nil }))
	pages.Handle("DELETE /app", change(func(r *http.Request, s *session.Current) error {
		return s.Logout(r.Context())
	}))
	for _, prefix := range []string{"PUT ", "PUT /locked"} {
		pages.Handle(prefix+"/app", change(set))
		pages.Handle(prefix+"/list", change(appendToList))
		pages.Handle(prefix+"/object", change(setInObject))
	}

	mux := http.NewServeMux()
	mux.Handle("/", traced(node.Middleware(pages)))
	mux.Handle("/metrics", servers.Metrics())
	mux.HandleFunc("/readyz", func(http.ResponseWriter, *http.Request) {})
	log.Fatal(http.ListenAndServe(os.Getenv("ADDRESS"), mux))
}

func login(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("password") != "secret" {
		w.WriteHeader(http.StatusUnauthorized)
	} else if err := session.From(r).Login(r.Context(), r.FormValue("username")); err != nil {
		http.Error(w, err.Error(), session.Status(err))
	}
}

func logout(w http.ResponseWriter, r *http.Request) {
	if err := session.From(r).Logout(r.Context()); err != nil {
		http.Error(w, err.Error(), session.Status(err))
	}
}

func renew(w http.ResponseWriter, r *http.Request) {
	s := session.From(r)
	user := s.User()
	pass(r.FormValue("gate"))
	if r.FormValue("flush") != "" {
		logout(w, r)
	}
	if err := s.Login(r.Context(), user); err != nil {
		http.Error(w, err.Error(), session.Status(err))
	}
}

// change is a handler that changes the session and then describes it.
type change func(*http.Request, *session.Current) error

func (c change) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	came, s := time.Now(), session.From(r)
	if !s.Has("created") && r.Method != http.MethodPost {
		http.NotFound(w, r)
		return
	}
	began := time.Now()
	time.Sleep(time.Duration(number(r, "sleep", 0)) * time.Millisecond)
	pass(r.FormValue("gate"))
	if err := c(r, s); err != nil {
		http.Error(w, err.Error(), session.Status(err))
		return
	}
	body := map[string]any{
		"node": os.Getenv("NAME"), "user": s.User(),
		"came": came.UnixMicro(), "began": began.UnixMicro(), "ended": time.Now().UnixMicro(),
	}
	if r.Method != http.MethodPut {
		body["attributes"] = countNumbered(s)
		body["list"] = attribute(s, "list")
		body["object"] = attribute(s, "object")
	}
	if name := r.FormValue("name"); name != "" && s.Has(name) {
		body["value"] = fmt.Sprint(attribute(s, name))
	}
	respond(w, r, body)
}

func respond(w http.ResponseWriter, r *http.Request, body any) {
	if r.FormValue("redirect") != "" {
		http.Redirect(w, r, "/app", http.StatusSeeOther)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if r.Method == http.MethodPost {
		w.WriteHeader(http.StatusCreated)
	}
	if gate := r.FormValue("stream"); gate != "" {
		fmt.Fprint(w, " ")
		_ = http.NewResponseController(w).Flush() // fails only if the client is gone
		pass(gate)
	}
	_ = json.NewEncoder(w).Encode(body) // likewise
}

func create(r *http.Request, s *session.Current) error {
	count := number(r, "attributes", 10)
	err := s.Set("created", count)
	for i := range count {
		err = errors.Join(err, s.Set(fmt.Sprint("a", i), randomText(number(r, "size", 100))))
	}
	return err
}

// set and appendToList avoid the atomic Add and Append, which the other frameworks lack.
func set(r *http.Request, s *session.Current) error {
	name := r.FormValue("name")
	if name == "" {
		name = fmt.Sprint("a", mathrand.N(s.Int("created")))
	}
	if add := number(r, "add", 0); add != 0 {
		return s.Set(name, s.Int(name)+add)
	}
	if value := r.FormValue("value"); value != "" {
		return s.Set(name, value)
	}
	return s.Set(name, randomText(max(len(s.String(name)), 16)))
}

func appendToList(r *http.Request, s *session.Current) error {
	list, _ := attribute(s, "list").([]any)
	return s.Set("list", append(list, r.FormValue("value")))
}

func setInObject(r *http.Request, s *session.Current) error {
	object, ok := attribute(s, "object").(map[string]any)
	if !ok {
		object = map[string]any{}
	}
	object[r.FormValue("name")] = r.FormValue("value")
	return s.Set("object", object)
}

// attribute returns the value for name, or nil.
func attribute(s *session.Current, name string) any {
	value, _ := session.Get[any](s, name) // the middleware reports a failed load
	return value
}

var numbered = regexp.MustCompile(`^a\d+$`)

func countNumbered(s *session.Current) (count int) {
	for _, name := range s.Keys() {
		if numbered.MatchString(name) {
			count++
		}
	}
	return count
}

// pass waits until the test opens the gate, if there is one.
func pass(gate string) {
	if gate == "" {
		return
	}
	response, err := http.Get(os.Getenv("GATE") + "/" + url.PathEscape(gate))
	if err != nil {
		log.Panic(err)
	}
	response.Body.Close()
}

func number(r *http.Request, parameter string, fallback int) int {
	if n, err := strconv.Atoi(r.FormValue(parameter)); err == nil {
		return n
	}
	return fallback
}

func randomText(size int) string {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return text.String()[:size]
}
