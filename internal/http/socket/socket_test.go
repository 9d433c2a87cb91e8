package socket

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/http/problem"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/sockettest"
)

type message = sockettest.Message

func get(id int, path string) message {
	return message{ID: uint64(id), Method: http.MethodGet, Path: path}
}

type rig struct {
	Server
	web     *httptest.Server
	memory  budget.Reservation
	release chan struct{} // ends the requests for /wait
	started atomic.Int64
}

func (r *rig) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.started.Add(1)
	switch request.URL.Path {
	case "/wait":
		select {
		case <-r.release:
		case <-request.Context().Done():
			w.WriteHeader(http.StatusRequestTimeout)
		}
	case "/large":
		_, _ = w.Write(make([]byte, 300<<10))
	case "/panic":
		panic("a bug")
	default:
		if _, err := io.Copy(w, request.Body); err != nil {
			problem.Of(err).Write(w)
		}
	}
}

// run calls test with an open socket, in virtual time, and then checks that all memory has been released.
func run(t *testing.T, test func(t *testing.T, r *rig, s *sockettest.Socket)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{release: make(chan struct{})}
		r.memory = budget.Reservation{Budget: budget.New(1 << 20), SmallBudget: budget.New(32 << 20)}
		r.web = netsim.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
			opts := Options{
				Handler: r, Memory: r.memory, Logger: zap.NewNop(),
				Recheck: func(*http.Request) (int, bool) { return 1 << 20, true },
			}
			if err := r.Upgrade(w, request, opts); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(func() {
			r.serving.Wait() // the clients have disconnected
			for _, b := range []*budget.Budget{r.memory.Budget, r.memory.SmallBudget} {
				if used, _ := b.Stats(); used != 0 {
					t.Errorf("%d bytes are still reserved, want 0", used)
				}
			}
		})
		test(t, r, sockettest.Open(t, r.web, nil))
	})
}

func TestBodiesOfEverySizeArriveWhole(t *testing.T) {
	run(t, func(t *testing.T, _ *rig, s *sockettest.Socket) {
		text := strings.Repeat("0123\n\x00\xff", 50_000)
		for _, boundary := range []int{50, budget.Tiny, maxHeadBytes, 2 * maxHeadBytes} {
			for size := boundary - 50; size <= boundary+1; size++ {
				got := s.Do(http.StatusOK, message{ID: 1, Method: http.MethodPut, Path: "/", Body: text[:size]})
				if got.Body != text[:size] {
					t.Fatalf("got %d bytes that differ from the %d that were sent", len(got.Body), size)
				}
			}
		}
	})
}

func TestTruncatedMessageIsNotServed(t *testing.T) {
	const text = `{"id":1,"method":"PUT","path":"/"}` + "\nab"
	// Two fragments, with a masking key of zero.
	frames := string([]byte{0x02, 0x80 | byte(len(text)), 0, 0, 0, 0}) + text + "\x80\x82\x00\x00\x00\x00cd"
	for size := 1; size <= len(frames); size++ {
		run(t, func(t *testing.T, r *rig, s *sockettest.Socket) {
			_, _ = io.WriteString(s.NetConn(), frames[:size])
			synctest.Wait()
			_ = s.Close()
			synctest.Wait()
			if got, want := r.started.Load() == 1, size == len(frames); got != want {
				t.Errorf("after %d of %d bytes, served = %t, want %t", size, len(frames), got, want)
			}
		})
	}
}

func TestSlowCanceledAndPanickingRequestsAffectNoOthers(t *testing.T) {
	run(t, func(_ *testing.T, r *rig, s *sockettest.Socket) {
		s.Send(get(1, "/wait"))
		s.Send(get(2, "/wait"))
		synctest.Wait()
		s.Do(http.StatusOK, get(3, "/"))
		s.Send(message{ID: 3, Cancel: true}) // too late
		s.Do(http.StatusServiceUnavailable, get(4, "/panic"))
		s.Do(http.StatusRequestTimeout, message{ID: 1, Cancel: true})
		close(r.release)
		s.Want(2, http.StatusOK)
	})
}

func TestRequestsInFlightAreBoundedPerSocketAndInAll(t *testing.T) {
	run(t, func(t *testing.T, r *rig, _ *sockettest.Socket) {
		shared := int(r.memory.SmallBudget.Limit() * 2 / 3 / callBytes)
		for _, admitted := range []int{maxCalls, freeCalls + shared - (maxCalls - freeCalls), freeCalls} {
			s := sockettest.Open(t, r.web, nil)
			for i := range admitted {
				s.Send(get(i+1, "/wait"))
			}
			got := s.Do(http.StatusServiceUnavailable, get(admitted+1, "/"))
			if !strings.Contains(got.Body, "error:overloaded") {
				t.Errorf("request %d got %s, want overloaded", admitted+1, got.Body)
			}
		}
	})
}

func TestBurstWaitsForMemory(t *testing.T) {
	run(t, func(t *testing.T, r *rig, _ *sockettest.Socket) {
		r.memory.SmallBudget = budget.New(2 * callBytes) // grants one call
		s := sockettest.Open(t, r.web, nil)
		for i := range freeCalls + 1 {
			s.Send(get(i+1, "/wait"))
		}
		s.Send(get(100, "/"))
		synctest.Wait()
		close(r.release)
		for range freeCalls + 2 {
			if got, err := s.Next(); got.Status != http.StatusOK {
				t.Errorf("got %+v, %v, want status 200", got, err)
			}
		}
	})
}

func TestUnreadResponsesHoldBoundedMemoryForABoundedTime(t *testing.T) {
	run(t, func(t *testing.T, r *rig, stalled *sockettest.Socket) {
		for i := range 100 {
			stalled.Send(get(i+1, "/large"))
			synctest.Wait()
		}
		s := sockettest.Open(t, r.web, nil)
		for method, want := range map[string]string{http.MethodGet: "overloaded", http.MethodPut: "outcome-unknown"} {
			got := s.Do(http.StatusServiceUnavailable, message{ID: 1, Method: method, Path: "/large"})
			if !strings.Contains(got.Body, "error:"+want) {
				t.Errorf("%s got %s, want %s", method, got.Body, want)
			}
		}
		s.Do(http.StatusOK, get(1, "/"))
		time.Sleep(transferTimeout + time.Second)
		s.Do(http.StatusOK, get(1, "/large"))
	})
}

func TestMalformedHeadClosesSocket(t *testing.T) {
	for _, text := range []string{
		"", "GET / HTTP/1.1", `{}`, `{"id":-1}`, `{"id":2,"headers":[]}`, `{"id":1,"method":"GET","path":"/"}`,
		`{"id":2}` + strings.Repeat(" ", maxHeadBytes),
	} {
		run(t, func(_ *testing.T, _ *rig, s *sockettest.Socket) {
			s.Send(get(1, "/wait"))
			go s.SendRaw(text)
			s.WantClosed(websocket.ClosePolicyViolation)
		})
	}
}

func TestSilentClientIsDisconnected(t *testing.T) {
	run(t, func(_ *testing.T, _ *rig, s *sockettest.Socket) {
		for range 3 {
			time.Sleep(idleTimeout - time.Second)
			s.Do(http.StatusOK, get(1, "/"))
		}
		s.WantClosed(websocket.CloseAbnormalClosure)
	})
}

func TestShutdownFinishesRequestsInFlight(t *testing.T) {
	run(t, func(t *testing.T, r *rig, s *sockettest.Socket) {
		sockettest.Open(t, r.web, nil) // a client that never acknowledges the close frame
		s.Send(get(1, "/wait"))
		synctest.Wait()
		result := make(chan error)
		go func() { result <- r.Shutdown(t.Context()) }()
		time.Sleep(time.Minute)
		s.Do(http.StatusServiceUnavailable, get(2, "/"))
		close(r.release)
		s.Want(1, http.StatusOK)
		s.WantClosed(websocket.CloseGoingAway)
		if err := <-result; err != nil {
			t.Errorf("Shutdown() = %v, want nil", err)
		}
	})
}

func TestShutdownCancelsRequestsAtItsDeadline(t *testing.T) {
	run(t, func(t *testing.T, r *rig, s *sockettest.Socket) {
		s.Send(get(1, "/wait"))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := r.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("Shutdown() = %v after %s, want a timeout after 1s", err, time.Since(began))
		}
	})
}
