package moduletest

import (
	"context"
	"net"

	"klatch/internal/config"
	"klatch/internal/module"
	"klatch/server"
)

// Pipes replaces a node's raw listener with connections in memory, which also work in a synctest bubble.
type Pipes struct{ listener pipeListener }

// NewPipes returns the pipes for one node.
func NewPipes() *Pipes {
	open, cancel := context.WithCancel(context.Background())
	return &Pipes{pipeListener{accepted: make(chan net.Conn), closed: open.Done(), close: cancel}}
}

// Module returns the module that makes the replacement. List it before the one that uses the listener.
func (p *Pipes) Module() server.Module {
	return func() module.Module { return p.listener }
}

// Dial connects to the node. If that has stopped, the connection is closed.
func (p *Pipes) Dial() net.Conn {
	client, served := net.Pipe()
	select {
	case p.listener.accepted <- served:
	case <-p.listener.closed:
		served.Close()
	}
	return client
}

// pipeListener is a net.Listener and a module.
type pipeListener struct {
	accepted chan net.Conn
	closed   <-chan struct{}
	close    func()
}

func (pipeListener) Name() string             { return "pipes" }
func (pipeListener) Settings() config.Section { return nil }
func (pipeListener) Addr() net.Addr           { return &net.TCPAddr{IP: net.IPv4zero, Port: 1} }
func (l pipeListener) Drain(context.Context)  { l.close() }

func (l pipeListener) Start(h *module.Host) error {
	h.Listener = func(string) net.Listener { return l }
	return nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error {
	l.close()
	return nil
}
