package cluster

import (
	"io"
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

func TestBacklogSeesUnreadData(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("NOT TESTED: platform.Readable is not implemented on Windows")
	}
	socket := listenOnLoopback(t)
	var b backlog
	var client net.Conn
	var reader io.Reader
	for range 3 {
		client = dial(t, socket, kindLabelled)
		conn, err := socket.streams.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		var release func()
		reader, release = b.watch(conn)
		defer release()
	}
	if _, err := client.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "the byte arrives", b.inSocket)
	if _, err := io.ReadFull(reader, make([]byte, 2)); err != nil || b.inSocket() {
		t.Errorf("after Read() = %v, inSocket() = %t, want false", err, b.inSocket())
	}
	if n := testing.AllocsPerRun(10, func() { b.inSocket() }); n != 0 {
		t.Errorf("inSocket makes %v allocations, want none", n)
	}
}
