// Command cbserver runs a simulated Couchbase cluster as a process, so that several klatch nodes can share it.
//
// It prints the store URL, the addresses on which it listens, and a control URL. The credentials are Administrator and
// password. The body of a POST to the control URL is one of these commands, which package cbnode explains:
//
//	stop, crash, start, freeze, thaw, failover    followed by the index of a server, by default 0
//	boot, warm-up, serve                          the same; a start, phase by phase
//	rebalance, fill, free, flush, unflush
//	lag DURATION                                  of persistence and replication
//	delay-writes DURATION
//
// A GET of the control URL returns the number of requests that the servers have received. A GET of /writes lists
// the writes since the last delay-writes.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/test/couchbase/cbnode"
)

func main() {
	var options cbnode.Options
	flag.IntVar(&options.Servers, "servers", 1, "number of servers")
	flag.IntVar(&options.Replicas, "replicas", 0, "number of replicas")
	flag.Parse()
	log.Fatal(serve(options))
}

func serve(options cbnode.Options) error {
	cluster, err := cbnode.Start(options)
	if err != nil {
		return err
	}
	defer cluster.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	var addresses []string
	for i := range options.Servers {
		addresses = append(addresses, cluster.Server(i).Address(), cluster.Server(i).MgmtAddress())
	}
	fmt.Printf("%s\naddresses %s\ncontrol http://%s\n", cluster.URL(), strings.Join(addresses, " "), listener.Addr())

	var writes writeLog
	handler := http.NewServeMux()
	handler.Handle("GET /writes", &writes)
	handler.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprint(w, requests(cluster))
			return
		}
		line, err := io.ReadAll(r.Body)
		if err == nil {
			err = control(cluster, &writes, string(line))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: handler}
	return server.Serve(listener)
}

func requests(cluster *cbnode.Cluster) (sum uint64) {
	for command := range math.MaxUint8 + 1 {
		sum += cluster.Requests(memd.CmdCode(command))
	}
	return sum
}

func control(cluster *cbnode.Cluster, writes *writeLog, line string) error {
	switch command, argument, _ := strings.Cut(line, " "); command {
	case "rebalance":
		cluster.Rebalance()
	case "fill", "free":
		cluster.SetFull(command == "fill")
	case "flush":
		cluster.Flush()
	case "unflush":
		cluster.Unflush()
	case "lag":
		lag, err := time.ParseDuration(argument)
		if err != nil {
			return err
		}
		cluster.SetLag(lag, lag)
	case "delay-writes":
		delay, err := time.ParseDuration(argument)
		if err != nil {
			return err
		}
		cluster.SetHook(writes.restart(delay))
	default:
		index, err := strconv.Atoi(cmp.Or(argument, "0"))
		if err != nil {
			return err
		}
		return controlServer(cluster.Server(index), command)
	}
	return nil
}

func controlServer(server *cbnode.Server, command string) error {
	switch command {
	case "stop":
		server.Stop()
	case "crash":
		server.Crash()
	case "start":
		return server.Restart()
	case "boot":
		return server.RestartIn(cbnode.NoBucket)
	case "warm-up":
		server.SetPhase(cbnode.WarmingUp)
	case "serve":
		server.SetPhase(cbnode.Serving)
	case "freeze":
		server.Freeze()
	case "thaw":
		server.Thaw()
	case "failover":
		server.FailOver()
	default:
		return fmt.Errorf("unknown command %q", command)
	}
	return nil
}
