package resp

import (
	"context"
	"crypto/tls"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/listener/preauth"
	"klatch/internal/testkit/netsim"
)

// With TLS, writing the refusal starts a handshake, which waits for the client.
func TestServerRefusesSilentTLSClientWithoutBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, server := netsim.Listen(t), New(Options{Logger: zap.NewNop()})
		server.maxConnections = 0
		go server.Serve(tls.NewListener(listener, &tls.Config{}))
		began := time.Now()
		for _, c := range []*testClient{connect(t, listener), connect(t, listener)} {
			if _, err := c.replies.ReadByte(); err != io.EOF {
				t.Errorf("read of a refused client = %v, want EOF", err)
			}
		}
		if took := time.Since(began); took >= 2*refusalTimeout {
			t.Errorf("refusing two clients took %v, want them refused concurrently", took)
		}
		listener.Close()
		server.Close(context.Background())
	})
}

func TestServerLimitsUnauthenticatedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := start(t, "x")
		early := connect(t, listener)
		early.expect("auth x", "+OK")
		oldest, began := connect(t, listener), time.Now()
		oldest.refused("auth wrong", "WRONGPASS")
		for range preauth.MaxClients - 1 {
			connect(t, listener)
			synctest.Wait()
		}
		connect(t, listener).expect("auth x", "+OK")
		if _, err := oldest.replies.ReadByte(); err != io.EOF || time.Since(began) >= loginTimeout {
			t.Errorf("read of the oldest client = %v after %v, want EOF before it times out", err, time.Since(began))
		}
		early.expect("ping", "+PONG")
	})
}
