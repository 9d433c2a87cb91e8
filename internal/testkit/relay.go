package testkit

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// Relay forwards the listener's connections to those that dial returns, until the test's cleanup. It delays responses
// by the current roundTrip, as a distant network does: pipelined requests wait concurrently.
func Relay(t testing.TB, listener net.Listener, dial func() (net.Conn, error), roundTrip func() time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := dial()
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { forward(ctx, server, client, func() time.Duration { return 0 }) })
			running.Go(func() { forward(ctx, client, server, roundTrip) })
		}
	})
}

// forward copies one direction of a connection until either end fails or ctx is done.
func forward(ctx context.Context, to, from net.Conn, delay func() time.Duration) {
	defer to.Close()
	defer context.AfterFunc(ctx, func() {
		to.Close()
		from.Close()
	})()
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 32<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay())}
		}
	}()
	for next := range inFlight {
		time.Sleep(time.Until(next.due))
		if _, err := to.Write(next.data); err != nil {
			from.Close() // ends the reader
		}
	}
}
