// Gorilla uses klatch as the store for github.com/gorilla/sessions.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"klatch"
	"klatch/session/gorilla"
)

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	store := gorilla.New(node.Sessions(), []byte(os.Getenv("SESSION_KEY"))) // store sessions in klatch

	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		session, err := store.Get(r, "visitor")
		if err == nil {
			visits, _ := session.Values["visits"].(int)
			session.Values["visits"] = visits + 1
			err = session.Save(r, w)
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "Please try again.", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, "visit %d\n", session.Values["visits"])
	})
	server := http.Server{Addr: ":8080", Handler: node.Middleware(http.DefaultServeMux), ReadTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}
