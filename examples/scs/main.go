// Scs uses klatch as the store for github.com/alexedwards/scs.
package main

import (
	"io"
	"log"
	"net/http"
	"time"

	"github.com/alexedwards/scs/v2"

	"klatch"
	klatchscs "klatch/session/scs"
)

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	sessions := scs.New()
	sessions.Lifetime = 24 * time.Hour
	sessions.Store = klatchscs.New(node.Sessions(), klatchscs.Options{}) // store sessions in klatch
	sessions.ErrorFunc = klatchscs.ErrorFunc

	mux := http.NewServeMux()
	mux.HandleFunc("/put", func(_ http.ResponseWriter, r *http.Request) {
		sessions.Put(r.Context(), "message", "Hello from a session!")
	})
	mux.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, sessions.GetString(r.Context(), "message"))
	})
	handler := node.Middleware(sessions.LoadAndSave(mux)) // so that a session's POSTs take turns
	server := http.Server{Addr: ":8080", Handler: handler, ReadTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}
