package resp

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"klatch/internal/platform"
)

// probeInterval is how long a command runs at least before it is canceled for a client that has left. Faster commands
// always complete, because clients may send a write and disconnect without reading the reply.
const probeInterval = time.Second

// watchdog cancels a connection's context if its client disconnects during a slow command. The connection does not read
// while it runs a command, so it cannot notice this itself. An idle connection has no timer running.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelFunc
	left   func() bool // reports whether the client has disconnected
	timer  *time.Timer

	commands uint64        // started so far; owned by the connection
	running  atomic.Uint64 // number of the current command, or 0
	probed   atomic.Uint64 // running at the last probe
	armed    atomic.Bool
}

func (w *watchdog) start(left func() bool) {
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.left = left
	w.armed.Store(true)
	w.timer = time.AfterFunc(probeInterval, w.probe)
}

func (w *watchdog) stop() {
	w.idle()
	w.timer.Stop()
	w.cancel()
}

// next marks the start of a command or unit of work.
func (w *watchdog) next() {
	w.commands++
	w.running.Store(w.commands)
	w.arm()
}

func (w *watchdog) idle() { w.running.Store(0) }

func (w *watchdog) arm() {
	if !w.armed.Load() && !w.armed.Swap(true) {
		w.timer.Reset(probeInterval)
	}
}

func (w *watchdog) probe() {
	w.armed.Store(false)
	switch running := w.running.Load(); {
	case running == 0:
	case w.probed.Swap(running) == running && w.left():
		w.cancel()
	default:
		w.arm()
	}
}

// peerClosed reports whether the client has closed conn.
func peerClosed(conn net.Conn) bool {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	return ok && platform.PeerClosed(socket)
}
