// Chi shows klatch sessions with the github.com/go-chi/chi router, and graceful shutdown.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-chi/chi/v5"

	"klatch"
	"klatch/session"
)

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}

	router := chi.NewRouter()
	router.Get("/readyz", node.ServeReady) // health check; needs no session
	router.Group(func(site chi.Router) {
		site.Use(node.Middleware)
		site.Get("/{page:[a-z]{1,32}}", func(w http.ResponseWriter, r *http.Request) {
			s, page := session.From(r), chi.URLParam(r, "page")
			last := s.String("page")
			if err := s.Set("page", page); err != nil { // changes made after the response starts are lost
				log.Print(err)
			}
			fmt.Fprintf(w, "This is %s. Your last page was %q.\n", page, last)
		})
	})

	server := http.Server{Addr: ":8080", Handler: router, ReadTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	stop, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	select {
	case err = <-failed:
	case <-stop.Done():
		ends, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err = server.Shutdown(ends) // waits for in-flight requests
	}
	if err = errors.Join(err, node.Close()); err != nil {
		log.Print(err)
		os.Exit(1)
	}
}
