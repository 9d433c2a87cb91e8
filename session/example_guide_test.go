package session_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"klatch"
	"klatch/session"
)

// These stand in for parts of an application.
var (
	node     *klatch.Node
	mux      *http.ServeMux
	srv      *http.Server
	messages chan string
	upgrader interface { // as in github.com/gorilla/websocket
		Upgrade(http.ResponseWriter, *http.Request, http.Header) (io.ReadCloser, error)
	}
)

// This example rejects cross-origin form submissions.
func Example_csrf() {
	handler := http.NewCrossOriginProtection().Handler(node.Middleware(mux))
	log.Print(http.ListenAndServe(":8080", handler))
}

// This example lets requests in flight finish before the program exits.
func Example_gracefulShutdown() {
	stop, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	select {
	case <-stop.Done():
	case <-node.Done():
		log.Print(node.Err())
	}

	node.Drain()                // node.Ready now returns false
	time.Sleep(5 * time.Second) // until the load balancer has noticed

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = srv.Shutdown(ctx) // waits for requests in flight
	if err := node.Close(); err != nil {
		log.Print(err)
	}
}

// This example streams server-sent events until the user logs out.
func ExampleCurrent_Watch() {
	mux.HandleFunc("GET /events", func(w http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		if s.User() == "" {
			http.Error(w, "Please log in.", http.StatusUnauthorized)
			return
		}
		ctx, cancel := s.Watch(r.Context())
		defer cancel()

		w.Header().Set("Content-Type", "text/event-stream")
		for http.NewResponseController(w).Flush() == nil {
			select {
			case message := <-messages:
				fmt.Fprintf(w, "data: %s\n\n", message)
			case <-ctx.Done():
				return
			}
		}
	})
}

// This example closes a WebSocket when the session ends.
func ExampleCurrent_Watch_webSocket() {
	mux.HandleFunc("GET /socket", func(w http.ResponseWriter, r *http.Request) {
		if session.From(r).User() == "" {
			http.Error(w, "Please log in.", http.StatusUnauthorized)
			return
		}
		conn, err := upgrader.Upgrade(w, r, nil)
		if err != nil {
			return
		}
		ctx, cancel := session.From(r).Watch(r.Context())
		defer cancel()
		context.AfterFunc(ctx, func() { conn.Close() })

		_, _ = io.Copy(io.Discard, conn) // the read loop
	})
}
