package overload

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	requestCost   = 2 * time.Millisecond
	capacity      = int(time.Second / requestCost)
	clientTimeout = 2 * time.Second
)

// simulation is a server with one processor, and its clients, in virtual time.
type simulation struct {
	t      *testing.T
	gate   *Gate
	server http.Server

	processor chan struct{}
	runnable  atomic.Int32

	idle           chan struct{} // the clients' unused connections
	clients        sync.WaitGroup
	useful, failed atomic.Int32
}

func simulate(t *testing.T, test func(*simulation)) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, processor: make(chan struct{}, 1), idle: make(chan struct{}, 1<<20)}
		s.gate = NewGate()
		s.gate.yield = func() { s.compute(0) }
		s.gate.runnable = func() int { return int(s.runnable.Load()) }
		go s.gate.Run(t.Context())
		s.serve(func() { s.compute(requestCost * 3 / 4) })
		test(s)
		s.clients.Wait()
		time.Sleep(10 * time.Second)
		s.gate.mu.Lock()
		defer s.gate.mu.Unlock()
		if s.gate.probing {
			t.Error("an idle gate still probes")
		}
	})
}

func (s *simulation) serve(work func()) {
	s.server = http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { work() })}
	s.gate.Protect(&s.server)
}

func (s *simulation) compute(cost time.Duration) {
	s.runnable.Add(1)
	s.processor <- struct{}{}
	s.runnable.Add(-1)
	time.Sleep(cost)
	<-s.processor
}

// offer sends requests at a fixed rate, and counts those that end meanwhile.
func (s *simulation) offer(rate, seconds int) (useful, failed int) {
	for range rate * seconds {
		s.clients.Go(func() {
			if s.request() {
				s.useful.Add(1)
			} else {
				s.failed.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(rate))
	}
	return int(s.useful.Swap(0)), int(s.failed.Swap(0))
}

func (s *simulation) request() (ok bool) {
	began := time.Now()
	select {
	case <-s.idle:
	default:
		if !s.connect() {
			return false
		}
	}
	s.compute(requestCost / 4)
	w := httptest.NewRecorder()
	s.server.Handler.ServeHTTP(w, &http.Request{URL: new(url.URL)})
	if w.Code != http.StatusOK && !strings.Contains(w.Body.String(), "CPU") {
		s.t.Errorf("rejection = %s, want it to name the CPU", w.Body)
	}
	if time.Since(began) > clientTimeout {
		s.server.ConnState(nil, http.StateClosed)
		return false
	}
	s.idle <- struct{}{}
	return w.Code == http.StatusOK
}

func (s *simulation) connect() (ok bool) {
	for range 10 {
		congested, lasting := s.gate.congestion()
		if !congested {
			s.server.ConnState(nil, http.StateNew)
			s.compute(requestCost / 2)
			return true
		}
		if lasting {
			return false
		}
		time.Sleep(clientTimeout / 10)
	}
	return false
}

func TestFloodKeepsThroughputAndEnds(t *testing.T) {
	for _, pool := range []int{0, 3000} {
		simulate(t, func(s *simulation) {
			for range pool {
				s.server.ConnState(nil, http.StateNew)
				s.idle <- struct{}{}
			}
			if useful, _ := s.offer(5*capacity, 20); useful < 20*capacity*7/10 {
				s.t.Errorf("pool of %d: %d useful responses, want 70 %% of %d", pool, useful, 20*capacity)
			}
			s.offer(capacity/2, 4)
			if _, failed := s.offer(capacity/2, 2); failed > 0 || s.gate.Waiting() > 0 {
				s.t.Errorf("pool of %d: afterwards %d failed and %d wait, want none", pool, failed, s.gate.Waiting())
			}
		})
	}
}

func TestNothingIsShedWithoutOverload(t *testing.T) {
	busyMachine := func(s *simulation) { s.gate.yield = func() { time.Sleep(100 * time.Millisecond) } }
	for name, disturb := range map[string]func(*simulation){
		"busy machine": busyMachine,
		"slow store":   func(s *simulation) { s.serve(func() { time.Sleep(1900 * time.Millisecond) }) },
		"pause":        func(s *simulation) { time.AfterFunc(time.Second, func() { s.compute(time.Second) }) },
		"streams on a busy machine": func(s *simulation) {
			busyMachine(s)
			for range 1000 {
				s.server.ConnState(nil, http.StateNew)
				s.gate.enter()
			}
		},
	} {
		simulate(t, func(s *simulation) {
			disturb(s)
			if _, failed := s.offer(capacity/2, 10); failed > 0 {
				s.t.Errorf("%s: %d requests failed, want none", name, failed)
			}
		})
	}
}

// fakeSocket always has a connection to accept.
type fakeSocket struct{ closed atomic.Bool }

func (*fakeSocket) Accept() (net.Conn, error) { return new(net.TCPConn), nil }
func (*fakeSocket) Addr() net.Addr            { return nil }

func (f *fakeSocket) Close() error {
	f.closed.Store(true)
	return nil
}

func TestListenerClosesItsSocketOnlyDuringOverload(t *testing.T) {
	simulate(t, func(s *simulation) {
		var socket fakeSocket
		attempts := 0
		l := s.gate.Listener(&socket, func() (net.Listener, error) {
			if attempts++; attempts == 1 {
				return nil, errors.New("address in use")
			}
			socket.closed.Store(false)
			return &socket, nil
		})
		s.clients.Go(func() {
			for _, err := l.Accept(); err == nil; _, err = l.Accept() {
				time.Sleep(acceptPause)
			}
		})
		s.offer(5*capacity, 4)
		s.offer(capacity/2, 5)
		if socket.closed.Load() {
			s.t.Error("the socket is closed after the overload")
		}
		l.Close()
		s.clients.Wait()
		if attempts < 2 || !socket.closed.Load() {
			s.t.Errorf("%d attempts to reopen, closed = %t, want at least 2 and true", attempts, socket.closed.Load())
		}
	})
}
