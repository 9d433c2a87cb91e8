package pgtest

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Fault is a failure that a [Proxy] injects into a request.
type Fault int

// The faults. Each leaves the connection unusable.
const (
	None         Fault = iota
	LoseRequest        // the request is dropped
	LoseResponse       // the response is dropped
	DelayRequest       // the request is delayed by Late
	CloseBefore        // the connection closes before the request is delivered
	CloseAfter         // the connection closes before the response is delivered
)

// Faults lists all faults by name.
var Faults = map[string]Fault{
	"LostRequest": LoseRequest, "LostResponse": LoseResponse, "LateRequest": DelayRequest,
	"ClosedBefore": CloseBefore, "ClosedAfter": CloseAfter,
}

// Late is how long a proxy delays a request.
const Late = 500 * time.Millisecond

// Proxy is a fault-injecting proxy in front of a server.
type Proxy struct {
	dir      string
	server   string
	listener net.Listener
	fault    atomic.Int64
	every    atomic.Int64
	requests atomic.Int64
	link     *rate.Limiter // in bytes, shared by all connections
	running  sync.WaitGroup

	lock  sync.Mutex // guards open and ended
	open  map[net.Conn]bool
	ended bool
}

// NewProxy starts a proxy for s. The caller must call Close.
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
	p.link = rate.NewLimiter(rate.Inf, 10*packetBytes) // the burst makes up for late wakeups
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

// Cause injects fault into every nth request, where n is every.
func (p *Proxy) Cause(fault Fault, every int) {
	p.every.Store(int64(every))
	p.fault.Store(int64(fault))
}

// Throttle limits the traffic of all connections, in both directions together.
func (p *Proxy) Throttle(bytesPerSecond int) { p.link.SetLimit(rate.Limit(bytesPerSecond)) }

// Close stops the proxy and closes all connections.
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

// keep registers conn to be closed by Close, and returns a function that closes it early.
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
	var deaf atomic.Bool // drop all further responses
	answered := make(chan struct{}, 1)
	p.running.Go(func() {
		defer client.Close()
		_ = p.forward(client, server, func([]byte) error {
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
	_ = p.forward(server, client, func(request []byte) error {
		switch p.next(request) {
		case LoseRequest:
			_ = p.forward(server, client, func([]byte) error { return errSkip })
			return net.ErrClosed
		case LoseResponse:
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

// next returns the fault for a request. Only statement executions count, not logins or prepares.
func (p *Proxy) next(request []byte) Fault {
	const bind = 'B'
	fault := Fault(p.fault.Load())
	if fault == None || request[0] != bind || p.requests.Add(1)%p.every.Load() != 0 {
		return None
	}
	return fault
}

// errSkip makes forward discard the chunk.
var errSkip = errors.New("skip")

// packetBytes is the unit in which connections take turns on a throttled link.
const packetBytes = 1500

// forward copies data between connections, passing each chunk through check first.
func (p *Proxy) forward(to, from net.Conn, check func([]byte) error) error {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return err
		}
		for packet := range slices.Chunk(buffer[:n], packetBytes) {
			time.Sleep(p.link.ReserveN(time.Now(), len(packet)).Delay())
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
