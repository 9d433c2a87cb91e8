package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/internal/testkit/netsim"
)

var (
	echoMethod = Method[string, string]{Name: "test.echo"}
	// sleep replies after the given time. longSleep detaches first.
	sleep     = Method[time.Duration, struct{}]{Name: "test.sleep", AckTimeout: time.Second}
	longSleep = Method[time.Duration, struct{}]{Name: "test.long-sleep", AckTimeout: time.Second}
)

func echo(_ context.Context, text string) (string, error) {
	if text == "" {
		return "", errors.New("nothing to echo")
	}
	return text, nil
}

// rpcPair starts client a and server b. runs counts the invocations of longSleep's handler.
func rpcPair(t *testing.T, network *testNetwork) (a, b *testNode, runs *atomic.Int32) {
	mux, runs := new(Mux), new(atomic.Int32)
	Handle(mux, echoMethod, echo)
	Handle(mux, sleep, func(ctx context.Context, d time.Duration) (struct{}, error) {
		return struct{}{}, clock.Sleep(ctx, d)
	})
	Handle(mux, longSleep, func(ctx context.Context, d time.Duration) (struct{}, error) {
		runs.Add(1)
		if err := Detach(ctx); err != nil {
			return struct{}{}, err
		}
		return struct{}{}, clock.Sleep(ctx, d)
	})
	a = network.start(t, "a", nil)
	b = network.start(t, "b", func(o *setup) { seeds(a)(o); o.Mux = mux })
	introduced(t, a, b)
	return a, b, runs
}

func TestCallErrors(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, b, _ := rpcPair(t, network)
		for _, test := range []struct {
			from     Caller
			to, text string
			want     error
			wantText string
		}{
			{a, "b", "", ErrRefused, "nothing to echo"},
			{b, "b", "", ErrRefused, "nothing to echo"},
			{b, "a", "hello", ErrRefused, `unknown method "test.echo"`},
			{b, "a", "hello", ErrUnknownMethod, `unknown method "test.echo"`},
			{a, "c", "hello", ErrUnreachable, "call test.echo on c"},
		} {
			_, err := Call(t.Context(), test.from, test.to, echoMethod, test.text)
			if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.wantText) {
				t.Errorf("Call(%s, %q) = %v, want %v with %q", test.to, test.text, err, test.want, test.wantText)
			}
		}
		_, err := Call(t.Context(), a, "b", Method[[]int, string](echoMethod), []int{1})
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "decode string") {
			t.Errorf("Call with another request type = %v, want a decoding error", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := Call(ctx, a, "b", sleep, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Call of a hanging handler = %v, want %v", err, context.DeadlineExceeded)
		}
	})
}

// A peer that dials a node before its services have registered their handlers joins once they have.
func TestJoinWaitsForStart(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		mux := new(Mux)
		b := network.create(t, "b", func(o *setup) { o.Mux = mux })
		a := network.start(t, "a", func(o *setup) { o.Seeds = []string{netsim.Addr(1).String()} })
		time.Sleep(100 * time.Millisecond)
		if _, err := Call(t.Context(), b, "b", echoMethod, "hello"); !errors.Is(err, ErrUnreachable) {
			t.Errorf("Call before Start = %v, want ErrUnreachable", err)
		}
		Handle(mux, echoMethod, echo)
		b.Start()
		<-a.SeedsTried()
		if got, err := Call(t.Context(), a, "b", echoMethod, "hello"); got != "hello" || err != nil {
			t.Errorf("Call = %q, %v, want hello", got, err)
		}
	})
}

func TestHandlePanicsAfterStart(t *testing.T) {
	mux := new(Mux)
	startNode(t, "a", func(o *setup) { o.Mux = mux })
	defer func() {
		if recover() == nil {
			t.Error("Handle after Start returned, want a panic")
		}
	}()
	Handle(mux, echoMethod, echo)
}

func TestCallAllReturnsOneResultPerMember(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _, _ := rpcPair(t, network)
		got := CallAll(t.Context(), a, echoMethod, "hello")
		if len(got) != 2 || !errors.Is(got[0].Err, ErrRefused) || got[1] != (Result[string]{"b", "hello", nil}) {
			t.Errorf("CallAll = %v, want a refusal from a and hello from b", got)
		}
	})
}

func TestCallFailsWhenItsConnectionBreaks(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _, _ := rpcPair(t, network)
		a.faults.drop("lost")
		if _, err := Call(t.Context(), a, "b", echoMethod, "lost"); !errors.Is(err, ErrUnreachable) {
			t.Errorf("Call = %v, want %v", err, ErrUnreachable)
		}
		time.Sleep(time.Millisecond)
		for _, size := range []int{10, smallReplyBytes, 100 << 10} {
			text := strings.Repeat("x", size)
			if got, err := Call(t.Context(), a, "b", echoMethod, text); err != nil || got != text {
				t.Errorf("Call with %d bytes = %d bytes, %v, want the same text", size, len(got), err)
			}
		}
	})
}

func TestCallFailsFastAfterMissedAckTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _, _ := rpcPair(t, network)
		if _, err := Call(t.Context(), a, "b", sleep, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("first Call = %v, want %v", err, context.DeadlineExceeded)
		}
		if _, err := Call(t.Context(), a, "b", sleep, 0); !errors.Is(err, ErrUnreachable) {
			t.Errorf("second Call = %v, want %v", err, ErrUnreachable)
		}
		time.Sleep(suspendLane)
		if _, err := Call(t.Context(), a, "b", sleep, 0); err != nil {
			t.Errorf("Call after the suspension = %v, want nil", err)
		}
	})
}

func TestLongCallsOutlastAckTimeoutAndHandlerLimit(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, _, runs := rpcPair(t, network)
		const calls, duration = 2 * maxHandlers, 3500 * time.Millisecond
		began := time.Now()
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() {
				if _, err := Call(t.Context(), a, "b", longSleep, duration); err != nil {
					t.Errorf("Call = %v, want nil", err)
				}
			})
		}
		wg.Wait()
		if took, want := time.Since(began), duration+pollLongCall/2; took > want || runs.Load() != calls {
			t.Errorf("got %d handler runs in %v, want %d within %v", runs.Load(), took, calls, want)
		}
	})
}

func TestLongCallFailsWhenMemberCrashes(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a, b, _ := rpcPair(t, network)
		time.AfterFunc(pollLongCall/2, func() { b.Close() })
		began := time.Now()
		_, err := Call(t.Context(), a, "b", longSleep, time.Hour)
		if took, want := time.Since(began), 2*pollLongCall+longSleep.AckTimeout; err == nil || took > want {
			t.Errorf("Call = %v after %v, want an error within %v", err, took, want)
		}
	})
}
