// Shop is a small web shop on Gin and PostgreSQL, with login, CSRF protection, a cart, cached prices and a WebSocket.
// Instances that are started with the same DATABASE_URL form a cluster.
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/gin-gonic/gin"

	"klatch"
	_ "klatch/store/postgres"
)

// drainTime is how long the load balancer may take to notice that /readyz fails.
const drainTime = 3 * time.Second

func main() {
	gin.SetMode(gin.ReleaseMode)
	if err := run(os.Getenv("DATABASE_URL"), cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080")); err != nil {
		log.Fatal(err)
	}
}

func run(url, address string) (err error) {
	if url == "" {
		return errors.New("set DATABASE_URL, for example to postgres://shop:secret@localhost/shop")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := openDatabase(ctx, url)
	if err != nil {
		return err
	}
	defer db.Close()
	node, err := klatch.Open(klatch.Config{Application: "shop", Store: url})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()

	server := http.Server{Addr: address, Handler: newShop(node, db), ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	log.Print("listening on http://", address)
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}

	stop() // a second signal exits immediately
	node.Drain()
	time.Sleep(drainTime)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return server.Shutdown(ctx)
}
