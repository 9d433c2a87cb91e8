// House is a blackjack casino that survives server crashes. Players, tables and chips are shared by all servers, so
// when one fails the game continues on the others.
package main

import (
	"log"
	"net/http"
	"time"

	"klatch"
	"klatch/demo/web"
)

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	log.Print("play at http://localhost:8080")
	server := http.Server{Addr: ":8080", Handler: web.Handler(node, nil), ReadTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}
