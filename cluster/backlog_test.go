package cluster

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit"
)

func TestBacklogAwaitsEveryStageOfAMessage(t *testing.T) {
	const step = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		var inSocket atomic.Bool
		expect := func(state string, want time.Duration) {
			t.Helper()
			began := time.Now()
			if b.await(inSocket.Load); time.Since(began) != want {
				t.Errorf("%s: waited for %v, want %v", state, time.Since(began), want)
			}
		}
		expect("no message", 0)

		inSocket.Store(true)
		go func() {
			time.Sleep(step)
			b.add() // a packet for memberlist, ahead of the message
			b.done()
			time.Sleep(step)
			b.add()
			inSocket.Store(false)
			time.Sleep(step)
			b.done()
		}()
		expect("a message in the socket", 3*step)

		b.add()
		expect("a flood", catchUpWithin)
		expect("after a timeout", 0)
		time.Sleep(catchUpPause + step)
		expect("after the pause", catchUpWithin)
	})
}

func TestHasDatagram(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("NOT TESTED: platform.Readable is not implemented on Windows")
	}
	transport := &netTransport{socket: listenOnLoopback(t)}
	udp := transport.socket.udp
	if _, err := udp.WriteToUDP([]byte("x"), udp.LocalAddr().(*net.UDPAddr)); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "the datagram arrives", transport.hasDatagram)
	if _, err := udp.Read(make([]byte, 1)); err != nil || transport.hasDatagram() {
		t.Errorf("after Read() = %v, hasDatagram() = %t, want false", err, transport.hasDatagram())
	}
	if n := testing.AllocsPerRun(10, func() { transport.hasDatagram() }); n != 0 {
		t.Errorf("hasDatagram makes %v allocations, want none", n)
	}
}
