package pgtest

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// Fault is what a [Proxy] does with a request.
type Fault int

// The faults of a proxy. After each of them, the connection is of no more use.
const (
	None         Fault = iota
	LoseRequest        // the server never gets the request
	LoseAnswer         // the client never gets the answer
	DelayRequest       // the server gets the request after Late
	CloseBefore        // the connection breaks before the server gets the request
	CloseAfter         // the connection breaks after the server has answered, before the client gets the answer
)

// Faults are all faults of a proxy.
var Faults = map[string]Fault{
	"LostRequest": LoseRequest, "LostAnswer": LoseAnswer, "LateRequest": DelayRequest,
	"ClosedBefore": CloseBefore, "ClosedAfter": CloseAfter,
}

// Late is how long a proxy delays a request.
const Late = 500 * time.Millisecond

// Proxy passes connections on to a server, and causes faults.
type Proxy struct {
	dir      string
	server   string
	listener net.Listener
	fault    atomic.Int64
	every    atomic.Int64
	requests atomic.Int64
	running  sync.WaitGroup

	lock  sync.Mutex // guards open and ended
	open  map[net.Conn]bool
	ended bool
}

// NewProxy starts a proxy for a server. Call Close at the end.
func NewProxy(s *Server) (*Proxy, error) {
	dir, err := os.MkdirTemp("", "pgproxy")
	if err != nil {
		return nil, err
	}
	const socket = ".s.PGSQL.5432"
	listener, err := net.Listen("unix", filepath.Join(dir, socket))
	if err != nil {
		return nil, err
	}
	p := &Proxy{dir: dir, server: filepath.Join(s.dir, socket), listener: listener, open: map[net.Conn]bool{}}
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(client) })
		}
	})
	return p, nil
}

// URL returns the URL of a database behind the proxy.
func (p *Proxy) URL(database string) string { return url(database, p.dir) }

// Cause makes one of every so many requests fail.
func (p *Proxy) Cause(fault Fault, every int) {
	p.every.Store(int64(every))
	p.fault.Store(int64(fault))
}

// Close breaks all connections.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.lock.Lock()
	p.ended = true
	for conn := range p.open {
		_ = conn.Close()
	}
	p.lock.Unlock()
	p.running.Wait()
	_ = os.RemoveAll(p.dir)
}

// keep makes Close end a connection. It returns a function that ends it now.
func (p *Proxy) keep(conn net.Conn) (end func()) {
	p.lock.Lock()
	defer p.lock.Unlock()
	p.open[conn] = true
	if p.ended {
		_ = conn.Close()
	}
	return func() {
		_ = conn.Close()
		p.lock.Lock()
		defer p.lock.Unlock()
		delete(p.open, conn)
	}
}

func (p *Proxy) serve(client net.Conn) {
	defer p.keep(client)()
	server, err := net.Dial("unix", p.server)
	if err != nil {
		return
	}
	defer p.keep(server)()
	var deaf atomic.Bool // the client gets no more answers
	answered := make(chan struct{}, 1)
	p.running.Go(func() {
		defer client.Close()
		_ = forward(client, server, func([]byte) error {
			if !deaf.Load() {
				return nil
			}
			select {
			case answered <- struct{}{}:
			default:
			}
			return errSkip
		})
	})
	_ = forward(server, client, func(request []byte) error {
		switch p.next(request) {
		case LoseRequest:
			_ = forward(server, client, func([]byte) error { return errSkip })
			return net.ErrClosed
		case LoseAnswer:
			deaf.Store(true)
		case DelayRequest:
			deaf.Store(true)
			time.Sleep(Late)
		case CloseBefore:
			return net.ErrClosed
		case CloseAfter:
			deaf.Store(true)
			if _, err := server.Write(request); err != nil {
				return err
			}
			<-answered
			return net.ErrClosed
		}
		return nil
	})
}

// next returns the fault for a request. Only requests that run statements count, not those that log in or prepare.
func (p *Proxy) next(request []byte) Fault {
	const bind = 'B'
	fault := Fault(p.fault.Load())
	if fault == None || request[0] != bind || p.requests.Add(1)%p.every.Load() != 0 {
		return None
	}
	return fault
}

// errSkip makes forward drop what it has read.
var errSkip = errors.New("skip")

// forward copies from one connection to the other. It asks check about everything that it has read.
func forward(to, from net.Conn, check func([]byte) error) error {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return err
		}
		switch err := check(buffer[:n]); {
		case errors.Is(err, errSkip):
			continue
		case err != nil:
			return err
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return err
		}
	}
}
