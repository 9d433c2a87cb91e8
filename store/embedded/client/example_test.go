package client_test

import (
	"log"

	"klatch"
	_ "klatch/store/embedded/client"
)

// The servers run klatch serve --store cluster:/var/lib/klatch, and their secret has been copied to klatch-data/secret.
func Example() {
	node, err := klatch.Open(klatch.Config{
		Application: "shop", Store: "cluster:klatch-data", Join: []string{"web1", "web2", "web3"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
}
