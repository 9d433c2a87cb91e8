// Counter counts the visits of each visitor.
package main

import (
	"fmt"
	"log"
	"net/http"

	"klatch"
	"klatch/session"
)

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		visits := session.From(r).Add("visits", 1)
		fmt.Fprintf(w, "visit %d\n", visits)
	})
	log.Fatal(http.ListenAndServe(":8080", node.Middleware(http.DefaultServeMux)))
}
