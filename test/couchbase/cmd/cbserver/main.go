// Command cbserver runs a mock Couchbase node as a standalone process, so that several klatch nodes can share it.
//
// The first line of output is the store URL. The credentials are Administrator and password. Documents are kept in
// memory. The process runs until SIGTERM or SIGINT.
//
// It accepts fault injection commands, such as freeze, one per line on standard input or by HTTP on the -admin port.
// The help command lists them. EOF on standard input does not stop the process.
//
// Scripts that need to stop the process should run the built binary, because go run does not forward SIGTERM.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"klatch/test/couchbase/cbnode"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "cbserver:", err)
		os.Exit(1)
	}
}

// run serves until ctx is done.
func run(ctx context.Context, arguments []string, in io.Reader, out io.Writer) error {
	flags := flag.NewFlagSet("cbserver", flag.ContinueOnError)
	kv := flags.Int("kv", 11210, "`port` of the documents; 0 means a free one")
	mgmt := flags.Int("mgmt", 8091, "`port` of the REST API; 0 means a free one")
	bucket := flags.String("bucket", "default", "`name` of the bucket")
	admin := flags.Int("admin", -1, "`port` that takes commands by HTTP; 0 means a free one, -1 none")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	node, err := cbnode.Start(cbnode.Options{KVPort: *kv, MgmtPort: *mgmt, Bucket: *bucket})
	if err != nil {
		return err
	}
	defer node.Close()
	fmt.Fprintln(out, node.URL())

	c := &console{node: node}
	if *admin >= 0 {
		server, address, err := c.listen(*admin)
		if err != nil {
			return err
		}
		defer server.Close()
		fmt.Fprintf(out, "admin http://%s\n", address)
	}
	// Reads from the input cannot be interrupted, so this goroutine may live until the process exits.
	go func() {
		for lines := bufio.NewScanner(in); lines.Scan(); {
			if line := strings.TrimSpace(lines.Text()); line != "" {
				fmt.Fprintln(out, c.execute(line))
			}
		}
	}()
	<-ctx.Done()
	return nil
}

// listen accepts commands by HTTP on loopback.
func (c *console) listen(port int) (*http.Server, net.Addr, error) {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, nil, err
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		line, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 4<<10))
		if err != nil || r.Method != http.MethodPost {
			http.Error(w, "POST a command, for example help", http.StatusBadRequest)
			return
		}
		reply := c.execute(strings.TrimSpace(string(line)))
		if strings.HasPrefix(reply, "error:") {
			w.WriteHeader(http.StatusBadRequest)
		}
		fmt.Fprintln(w, reply)
	})
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: handler}
	go func() { _ = server.Serve(listener) }() // returns after server.Close
	return server, listener.Addr(), nil
}
