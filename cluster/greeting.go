package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/platform"
)

const (
	// runningCheckTimeout is the timeout of IncarnationRunning.
	runningCheckTimeout = 500 * time.Millisecond
	// maxAccepted caps the inbound bus connections and streams.
	maxAccepted = 2048
)

// greeting is the first message on a bus connection, a stream, or a connection for private calls.
type greeting struct {
	kind byte   // kindBus, kindStream or kindPrivate
	to   uint64 // target incarnation
	from uint64 // dialing incarnation; not for a bus connection
}

// The replies to the greeting of a bus connection.
const (
	greetingAccepted = 1
	greetingRefused  = 2 // a different incarnation or node now has this address
)

// errEnded means that the process that was listening at an address has exited.
var errEnded = errors.New("its process has exited")

func (g greeting) seal(guard *guard) []byte {
	body := binary.BigEndian.AppendUint64(nil, g.to)
	body = binary.BigEndian.AppendUint64(body, g.from)
	return append(guard.labelHeader(), guard.seal(g.kind, body)...)
}

// decodeGreeting returns false if message is not a greeting.
func decodeGreeting(message []byte) (g greeting, ok bool) {
	if len(message) < 17 || !slices.Contains([]byte{kindBus, kindStream, kindPrivate}, message[0]) {
		return g, false
	}
	return greeting{message[0], binary.BigEndian.Uint64(message[1:]), binary.BigEndian.Uint64(message[9:])}, true
}

// openBus opens a bus connection to an incarnation. It returns errEnded if that incarnation has exited.
func openBus(
	ctx context.Context, dial dialFunc, guard *guard, to netip.AddrPort, incarnation uint64, timeout time.Duration,
) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := dial(ctx, to, timeout)
	if errors.Is(err, platform.ErrConnRefused) {
		return nil, errEnded
	}
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	reply := make([]byte, 1)
	_, err = conn.Write(greeting{kind: kindBus, to: incarnation}.seal(guard))
	if err == nil {
		_, err = conn.Read(reply)
	}
	switch {
	case reply[0] == greetingAccepted:
		return conn, nil
	case reply[0] == greetingRefused:
		err = errEnded
	case err == nil: // memberlist has replied that it cannot decrypt the greeting
		err = ErrOtherKey
	}
	conn.Close()
	return nil, err
}

// IncarnationRunning dials address (IP:port) and reports whether the given incarnation replies there. It may be called
// before Start.
func (c *Cluster) IncarnationRunning(ctx context.Context, address string, incarnation uint64) bool {
	addr, err := netip.ParseAddrPort(address)
	if err != nil || addr.Port() == 0 {
		return false
	}
	conn, err := openBus(ctx, c.opts.dial, c.guard, addr, incarnation, runningCheckTimeout)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// accept takes over a connection that began with a greeting. It returns false if there are too many.
func (c *Cluster) accept(conn net.Conn, hello greeting) bool {
	started := c.accepted.Add(1) <= maxAccepted && c.conns.tasks.Go(func() {
		defer c.accepted.Add(-1)
		defer conn.Close()
		defer context.AfterFunc(c.conns.ctx, func() { conn.Close() })()
		switch {
		case hello.to != c.self.Incarnation:
			_, _ = conn.Write([]byte{greetingRefused})
		case hello.kind == kindStream:
			c.peerStreams.receive(hello.from, conn)
		case hello.kind == kindPrivate:
			c.peerStreams.servePrivate(hello.from, conn, c.calls.mux)
		default:
			c.readFrames(conn)
		}
	})
	if !started {
		c.accepted.Add(-1)
	}
	return started
}

// readFrames runs the receiving end of a bus connection, until it breaks or a frame cannot be decrypted. The sender
// need not be known as a member yet. TCP keep-alive ends the connections of dead hosts.
func (c *Cluster) readFrames(conn net.Conn) {
	if _, err := conn.Write([]byte{greetingAccepted}); err != nil || conn.SetDeadline(time.Time{}) != nil {
		return
	}
	counted, release := c.receiver.backlog.watch(conn)
	defer release()
	frames := bufio.NewReader(counted)
	for {
		_, plain, _ := c.guard.stream(frames)
		if len(plain) == 0 {
			return
		}
		c.conns.received.Add(1)
		switch plain[0] {
		case kindMessage:
			c.receiver.enqueue(arrival{message: plain[1:]})
		case kindPacket:
			c.transport.deliver(&memberlist.Packet{Buf: plain[1:], From: conn.RemoteAddr(), Timestamp: time.Now()})
		}
	}
}
