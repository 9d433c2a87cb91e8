package caching

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/module/proxy/internal/upstream"
)

func TestBusyOriginWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held, release := make(chan struct{}), make(chan struct{})
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/events" {
				_ = http.NewResponseController(w).Flush() // a failure surfaces on the client side
				close(held)
				<-release
			}
			cacheable("x")(w, r)
		}, func(o *Options) { o.MaxConnections = 1 })
		send(p, http.MethodGet, "http://shop.example/kept")
		done := make(chan int)
		go func() { done <- send(p, http.MethodGet, "http://shop.example/events").Code }()
		<-held

		began := time.Now()
		refused := send(p, http.MethodPost, "http://shop.example/order")
		if refused.Code != http.StatusServiceUnavailable || refused.Header().Get("Retry-After") == "" ||
			!strings.Contains(refused.Body.String(), "origin-busy") {
			t.Errorf("got %d, %v, %s; want 503 origin-busy with Retry-After",
				refused.Code, refused.Header(), refused.Body)
		}
		if waited := time.Since(began); waited != upstream.BusyTime {
			t.Errorf("waited for %v, want %v", waited, upstream.BusyTime)
		}
		if hit := send(p, http.MethodGet, "http://shop.example/kept"); hit.Code != http.StatusOK {
			t.Errorf("a hit needs no connection, but got %d", hit.Code)
		}
		// This request gets a connection just in time.
		go func() { done <- send(p, http.MethodPost, "http://shop.example/order").Code }()
		time.Sleep(upstream.BusyTime - time.Millisecond)
		close(release)
		for range 2 {
			if code := <-done; code != http.StatusOK {
				t.Errorf("status = %d, want 200", code)
			}
		}
	})
}

func TestSilentOriginTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		got := send(p, http.MethodGet, "http://shop.example/")
		if got.Code != http.StatusGatewayTimeout || !strings.Contains(got.Body.String(), "origin-timeout") {
			t.Errorf("got %d %s, want 504 origin-timeout", got.Code, got.Body)
		}
	})
}
