package proxy_test

import (
	"log"
	"net/http"

	"klatch"
	"klatch/module/proxy"
	"klatch/server"
)

// The node acts as a caching reverse proxy for another server.
func ExampleForOrigin() {
	servers := server.New(server.Options{Modules: []server.Module{proxy.ForOrigin("http://127.0.0.1:3000")}})
	node, err := klatch.Open(klatch.Config{Servers: servers, Store: "memory:"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	http.Handle("shop.example/", servers.Handler("proxy"))
}
