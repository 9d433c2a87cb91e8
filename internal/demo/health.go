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
	// checkInterval is the time between two health checks of a node. A draining node still serves for 3 s, so the
	// balancers notice it before it refuses requests.
	checkInterval = 250 * time.Millisecond
	// checkTimeout is how long a check waits for an answer. After patientChecks time-outs in a row, the node counts as
	// not ready. One time-out is not enough: on a busy machine all nodes may be slow at once, and then no node would be
	// left.
	checkTimeout  = 2 * time.Second
	patientChecks = 3
)

// backend is one node as the balancers see it.
type backend struct {
	name   string
	url    *url.URL
	ready  atomic.Bool
	remove context.CancelFunc // stops the health checks of this node
}

// pool has one address of each node, and knows which of them are ready. It checks each node regularly. If a node
// refuses a connection, the balancer marks the node as not ready at once.
type pool struct {
	interval  time.Duration
	transport *http.Transport // for requests
	checker   *http.Client
	life      context.Context // canceled by close
	end       context.CancelFunc
	checks    sync.WaitGroup // the goroutines that check the backends; close waits for them

	mu       sync.Mutex // held while backends is replaced
	backends atomic.Pointer[[]*backend]
}

func newPool(interval time.Duration) *pool {
	dialer := &net.Dialer{Timeout: 2 * time.Second}
	p := &pool{
		interval: interval,
		transport: &http.Transport{
			DialContext:         dialer.DialContext,
			MaxIdleConnsPerHost: 512,
			// This must be shorter than the idle limit of the nodes, two minutes. If it is longer, the balancer may send
			// a request on a connection that the node is just closing.
			IdleConnTimeout: 30 * time.Second,
			// This must be longer than the longest sleep of the test application, one minute.
			ResponseHeaderTimeout: 90 * time.Second,
			DisableCompression:    true,
		},
		checker: &http.Client{Timeout: checkTimeout, Transport: &http.Transport{DialContext: dialer.DialContext}},
	}
	p.life, p.end = context.WithCancel(context.Background())
	p.backends.Store(&[]*backend{})
	return p
}

// all returns the nodes in the order in which they were added. The caller must not change the slice.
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

// remove removes a node.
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

// check keeps a node's readiness up to date until ctx ends.
func (p *pool) check(ctx context.Context, b *backend) {
	tick := time.NewTicker(p.interval)
	defer tick.Stop()
	target, unanswered := b.url.String(), 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			ready, err := askReady(ctx, p.checker, target)
			if ctx.Err() != nil {
				return
			}
			if err != nil && isTimeout(err) {
				if unanswered++; unanswered < patientChecks {
					continue
				}
			} else {
				unanswered = 0
			}
			b.ready.Store(ready)
		}
	}
}

// close ends the checks and the idle connections.
func (p *pool) close() {
	p.mu.Lock()
	p.end()
	p.mu.Unlock()
	p.checks.Wait()
	p.transport.CloseIdleConnections()
	p.checker.CloseIdleConnections()
}

// askReady asks the node at the URL base whether it is ready. It returns an error if there is no answer.
func askReady(ctx context.Context, client *http.Client, base string) (ready bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/readyz", nil)
	if err != nil {
		return false, err
	}
	response, err := client.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 4096) // the connection can only be used again after the whole body was read
	return response.StatusCode == http.StatusOK, nil
}
