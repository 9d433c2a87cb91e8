package cbnode

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"
)

// incarnation is one run of the node, from start to stop. It owns everything that must be released on stop.
type incarnation struct {
	node *Node
	// ctx is canceled when the node stops.
	ctx    context.Context
	cancel context.CancelFunc
	kv     net.Listener
	mgmt   *http.Server
	// goroutines tracks all goroutines of the incarnation, including those that serve mgmt connections.
	goroutines sync.WaitGroup

	// mu guards sockets, which is nil after the stop.
	mu      sync.Mutex
	sockets map[net.Conn]bool
}

func start(n *Node) (*incarnation, error) {
	kv, err := listen(n.options.KVPort)
	if err != nil {
		return nil, err
	}
	mgmt, err := listen(n.options.MgmtPort)
	if err != nil {
		kv.Close()
		return nil, err
	}
	run := &incarnation{node: n, kv: kv, sockets: map[net.Conn]bool{}}
	run.ctx, run.cancel = context.WithCancel(context.Background())
	run.mgmt = &http.Server{
		Handler:     n.mgmt(),
		BaseContext: func(net.Listener) context.Context { return run.ctx },
		ErrorLog:    log.New(io.Discard, "", 0),
		// http.Server.Close does not wait for connection goroutines, so track them here. Add is safe because the
		// counter is nonzero: it includes the Serve goroutine, which reports StateNew.
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				run.goroutines.Add(1)
			case http.StateClosed, http.StateHijacked:
				run.goroutines.Done()
			}
		},
	}
	run.goroutines.Go(run.accept)
	// Serve returns only after stop.
	run.goroutines.Go(func() { _ = run.mgmt.Serve(mgmt) })
	return run, nil
}

// accept serves connections until the listener is closed.
func (run *incarnation) accept() {
	for {
		socket, err := run.kv.Accept()
		if err != nil {
			return
		}
		if !run.track(socket) {
			socket.Close()
			return
		}
		run.goroutines.Go(func() {
			defer run.forget(socket)
			c, reader := newConnection(run.node, run, socket)
			c.serve(reader)
		})
	}
}

func (run *incarnation) track(socket net.Conn) bool {
	run.mu.Lock()
	defer run.mu.Unlock()
	if run.sockets == nil {
		return false
	}
	run.sockets[socket] = true
	return true
}

func (run *incarnation) forget(socket net.Conn) {
	socket.Close()
	run.mu.Lock()
	defer run.mu.Unlock()
	delete(run.sockets, socket)
}

// disconnect closes all connections to the KV port.
func (run *incarnation) disconnect() {
	run.mu.Lock()
	defer run.mu.Unlock()
	for socket := range run.sockets {
		socket.Close()
	}
}

// stop shuts the incarnation down and waits for its goroutines to exit.
func (run *incarnation) stop() {
	run.cancel()
	run.kv.Close()
	run.mgmt.Close()
	run.mu.Lock()
	for socket := range run.sockets {
		socket.Close()
	}
	run.sockets = nil
	run.mu.Unlock()
	run.goroutines.Wait()
}

// pause waits for d. It reports false if the node stops first.
func (run *incarnation) pause(d time.Duration) bool {
	if d <= 0 {
		return true
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-run.ctx.Done():
		return false
	}
}

func listen(port int) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf("%s:%d", loopback, port))
}
