// Command cavesserver runs gocaves, a third-party mock Couchbase server that tests compare cbnode against.
//
// It is a separate process because gocaves has data races. gocaves picks its own ports, listens on all interfaces and
// records everything that happens, so use it only for short tests.
//
// The first line of output is the store URL. The credentials are Administrator and password. The process runs until
// SIGTERM or SIGINT.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/couchbaselabs/gocaves/mock/mockimpl"
)

func main() {
	log.SetOutput(io.Discard) // gocaves logs every packet
	cluster, err := mockimpl.NewDefaultCluster()
	if err != nil {
		fmt.Fprintln(os.Stderr, "cavesserver:", err)
		os.Exit(1)
	}
	fmt.Println(cluster.ConnectionString() + "/default")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	<-ctx.Done()
}
