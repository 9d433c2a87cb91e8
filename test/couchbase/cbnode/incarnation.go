package cbnode

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"
)

// incarnation is one run of the server, from start to stop. It owns everything that must be released on stop.
type incarnation struct {
	cluster *Cluster
	server  *Server
	scans   map[string]*scan // by ID; guarded by cluster.mu

	// ctx is canceled when the server stops.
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

func start(s *Server) (*incarnation, error) {
	kv, err := s.cluster.listen(s.Address())
	if err != nil {
		return nil, err
	}
	mgmt, err := s.cluster.listen(s.MgmtAddress())
	if err != nil {
		kv.Close()
		return nil, err
	}
	run := &incarnation{cluster: s.cluster, server: s, scans: map[string]*scan{}, kv: kv, sockets: map[net.Conn]bool{}}
	run.ctx, run.cancel = context.WithCancel(context.Background())
	run.mgmt = &http.Server{
		Handler:     s.mgmt(),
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
			newConnection(run, socket).serve()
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

// pause waits for d, and then for as long as the server is frozen. It reports false if the server stops first.
func (run *incarnation) pause(d time.Duration) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-run.ctx.Done():
		}
	}
	return run.server.waitThawed(run.ctx)
}

func (c *Cluster) listen(address string) (net.Listener, error) {
	if c.tls != nil {
		return tls.Listen("tcp", address, c.tls)
	}
	return net.Listen("tcp", address)
}
