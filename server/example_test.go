package server_test

import (
	"log"
	"net/http"
	"os"

	"klatch"
	"klatch/server"
)

// Programs in other languages call the API with a token, while browsers are served pages with sessions.
func ExampleServer_API() {
	servers := server.New(server.Options{})
	node, err := klatch.Open(klatch.Config{Servers: servers, Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	token := "Bearer " + os.Getenv("API_TOKEN")
	http.Handle("/v1/", servers.API(func(r *http.Request) bool {
		return len(token) > 20 && r.Header.Get("Authorization") == token
	}))
	http.Handle("/", node.Middleware(http.NotFoundHandler())) // your pages
}

// The admin API is for operators on this host, while Prometheus scrapes a listener of the program.
func ExampleServer_Metrics() {
	servers := server.New(server.Options{})
	node, err := klatch.Open(klatch.Config{Servers: servers, Settings: map[string]string{"admin": "127.0.0.1:7071"}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	internal := http.NewServeMux()
	internal.Handle("GET /metrics/klatch", servers.Metrics())
	log.Print(http.ListenAndServe(":9100", internal))
}
