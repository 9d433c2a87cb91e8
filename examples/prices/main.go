// Prices caches a database query in every node's memory and invalidates it across the cluster on update.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"strconv"
	"time"

	_ "github.com/ncruces/go-sqlite3/driver"

	"klatch"
)

func main() {
	listen := flag.String("listen", ":8080", "address of the web server")
	flag.Parse()
	db, err := sql.Open("sqlite3", "file:shop.db")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := db.Exec("CREATE TABLE IF NOT EXISTS prices (sku TEXT PRIMARY KEY, cents INTEGER)"); err != nil {
		log.Fatal(err)
	}
	node, err := klatch.Open(klatch.Config{Gossip: "127.0.0.1:0"}) // nodes sharing a store discover each other
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	prices := klatch.NewCache(node, "prices", func(ctx context.Context, sku string) (cents int, err error) {
		log.Print("reading the price of ", sku)
		err = db.QueryRowContext(ctx, "SELECT cents FROM prices WHERE sku = ?", sku).Scan(&cents)
		if errors.Is(err, sql.ErrNoRows) {
			err = klatch.ErrNotFound // any other error counts as an outage, and keeps the old price alive
		}
		return cents, err
	}, klatch.CacheOptions[string, int]{TTL: time.Minute})

	http.HandleFunc("GET /{sku}", func(w http.ResponseWriter, r *http.Request) {
		cents, err := prices.Get(r.Context(), r.PathValue("sku"))
		if errors.Is(err, klatch.ErrNotFound) {
			http.NotFound(w, r)
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			fmt.Fprintf(w, "%d cents\n", cents)
		}
	})
	http.HandleFunc("PUT /{sku}", func(w http.ResponseWriter, r *http.Request) {
		cents, err := strconv.Atoi(r.FormValue("cents"))
		if err != nil {
			http.Error(w, "cents must be a whole number", http.StatusBadRequest)
			return
		}
		ctx, sku := context.WithoutCancel(r.Context()), r.PathValue("sku") // finish even if the client disconnects
		_, err = db.ExecContext(ctx, "INSERT OR REPLACE INTO prices VALUES (?, ?)", sku, cents)
		// Invalidate even after an error: the write may have committed anyway.
		if err := errors.Join(err, prices.Invalidate(ctx, sku)); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	log.Fatal(http.ListenAndServe(*listen, nil))
}
