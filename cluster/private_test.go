package cluster

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

var privateEcho = Method[[]byte, []byte]{Name: "private.echo", Private: true}

// privatePair starts two nodes without channels, of which the second serves privateEcho.
func privatePair(t *testing.T, network *testNetwork) (a, b *testNode) {
	a = network.start(t, "a", func(o *setup) { o.PeerKey = network.keys.lookUp })
	b = network.keys.publish(network.start(t, "b", func(o *setup) {
		seeds(a)(o)
		o.PeerKey = network.keys.lookUp
		o.Mux = new(Mux)
		Handle(o.Mux, privateEcho, func(ctx context.Context, request []byte) ([]byte, error) {
			switch string(request) {
			case "fail":
				return nil, errors.New("as requested")
			case "wait":
				<-ctx.Done()
			}
			return request, nil
		})
	}))
	introduced(t, a, b)
	return a, b
}

func TestPrivateCallsRunConcurrently(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _ := privatePair(t, network)
		network.keys.publish(a)
		var calls sync.WaitGroup
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := Call(ctx, a, "b", privateEcho, []byte("wait")); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a call that waits = %v, want its deadline", err)
			}
		})
		for i := range 23 {
			calls.Go(func() {
				request := bytes.Repeat([]byte{byte(i)}, 1<<i)
				if reply, err := Call(t.Context(), a, "b", privateEcho, request); !bytes.Equal(reply, request) {
					t.Errorf("%d bytes have come back as %d, with %v", len(request), len(reply), err)
				}
			})
		}
		calls.Wait()
		_, err := Call(t.Context(), a, "b", privateEcho, []byte("fail"))
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "as requested") {
			t.Errorf("a call that fails = %v, want ErrRefused with the handler's error", err)
		}
		if _, err := Call(t.Context(), a, "b", privateEcho, make([]byte, MaxPrivateBytes+1)); err == nil {
			t.Error("a call that is too large has succeeded, want an error")
		}
	})
}

func TestPrivateCallNeedsMoreThanTheGossipKey(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _ := privatePair(t, network)
		if _, err := Call(t.Context(), a, "b", privateEcho, nil); !errors.Is(err, ErrUnreachable) {
			t.Errorf("a call without a published key = %v, want ErrUnreachable", err)
		}
		onBus := privateEcho
		onBus.Private = false
		if _, err := Call(t.Context(), a, "b", onBus, nil); !errors.Is(err, ErrUnknownMethod) {
			t.Errorf("a call on the bus = %v, want ErrUnknownMethod", err)
		}
		network.keys.publish(a)
		if _, err := Call(t.Context(), a, "b", privateEcho, nil); err != nil {
			t.Errorf("a call with a published key = %v, want success", err)
		}
	})
}
