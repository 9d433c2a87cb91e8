package demo

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// checkInterval is the health check period. A draining node keeps serving for 3 s, so the balancers take it out of
	// rotation before it refuses requests.
	checkInterval = 250 * time.Millisecond
	// checkTimeout bounds a health check. A node is marked not ready after maxTimeouts consecutive timeouts. A single
	// one is not enough, because on a busy machine all nodes may be slow at once, which would empty the pool.
	checkTimeout = 2 * time.Second
	maxTimeouts  = 3
)

// backend is a node in a balancer's pool.
type backend struct {
	name   string
	url    *url.URL
	ready  atomic.Bool
	remove context.CancelFunc // stops this node's health checks
}

// pool tracks one address per node and its readiness, using periodic health checks. The balancer also marks a node not
// ready as soon as it refuses a connection.
type pool struct {
	interval  time.Duration
	transport *http.Transport // for proxied requests
	checker   *http.Client
	life      context.Context // canceled by close
	end       context.CancelFunc
	checks    sync.WaitGroup // health check goroutines; close waits for them

	mu       sync.Mutex // serializes updates to backends
	backends atomic.Pointer[[]*backend]
}

func newPool(interval time.Duration) *pool {
	dialer := &net.Dialer{Timeout: 2 * time.Second}
	p := &pool{
		interval: interval,
		transport: &http.Transport{
			DialContext:         dialer.DialContext,
			MaxIdleConnsPerHost: 512,
			// Stay below the nodes' two-minute idle timeout, or a request could be sent on a connection that the node
			// is about to close.
			IdleConnTimeout: 30 * time.Second,
			// Must exceed the test application's maximum sleep of one minute.
			ResponseHeaderTimeout: 90 * time.Second,
			DisableCompression:    true,
		},
		checker: &http.Client{Timeout: checkTimeout, Transport: &http.Transport{DialContext: dialer.DialContext}},
	}
	p.life, p.end = context.WithCancel(context.Background())
	p.backends.Store(&[]*backend{})
	return p
}

// all returns the nodes in insertion order. The caller must not modify the slice.
func (p *pool) all() []*backend { return *p.backends.Load() }

// add adds a ready node. It does nothing after close.
func (p *pool) add(name, base string) error {
	target, err := url.Parse(base)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.life.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(p.life)
	b := &backend{name: name, url: target, remove: cancel}
	b.ready.Store(true)
	with := append(slices.Clone(p.all()), b)
	p.backends.Store(&with)
	p.checks.Go(func() { p.check(ctx, b) })
	return nil
}

// remove removes the named node and stops its health checks.
func (p *pool) remove(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	without := slices.DeleteFunc(slices.Clone(p.all()), func(b *backend) bool {
		if b.name == name {
			b.remove()
		}
		return b.name == name
	})
	p.backends.Store(&without)
}

// check polls b's readiness until ctx is done.
func (p *pool) check(ctx context.Context, b *backend) {
	tick := time.NewTicker(p.interval)
	defer tick.Stop()
	target, timeouts := b.url.String(), 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			ready, err := probeReady(ctx, p.checker, target)
			if ctx.Err() != nil {
				return
			}
			if err != nil && isTimeout(err) {
				timeouts++
				if timeouts < maxTimeouts {
					continue
				}
			} else {
				timeouts = 0
			}
			b.ready.Store(ready)
		}
	}
}

// close stops the health checks and closes idle connections.
func (p *pool) close() {
	p.mu.Lock()
	p.end()
	p.mu.Unlock()
	p.checks.Wait()
	p.transport.CloseIdleConnections()
	p.checker.CloseIdleConnections()
}

// probeReady queries the readiness endpoint of the node at base. It returns an error if the node does not respond.
func probeReady(ctx context.Context, client *http.Client, base string) (ready bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/readyz", nil)
	if err != nil {
		return false, err
	}
	response, err := client.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 4096) // drain the body so the connection can be reused
	return response.StatusCode == http.StatusOK, nil
}
