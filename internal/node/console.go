package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	runtime "runtime/metrics"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap/zapcore"

	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/server/console"
	"klatch/internal/sys/platform"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/web/traffic"
)

// describeTimeout limits how long the store may take to describe itself.
const describeTimeout = 300 * time.Millisecond

// responder answers the web consoles of all nodes.
func (n *Node) responder() console.Responder {
	return console.Responder{
		Report: n.report, Drain: func() { n.Drain(true) }, SetLogLevel: n.setLogLevel,
		Queue: n.lockQueue, Copies: n.cachedCopies, Slow: n.slowRequests, Use: n.tenantUse,
	}
}

// report says how the node is. It has the samples with numbers above after.
func (n *Node) report(after int64) console.Report {
	ready, state := n.Ready()
	ahead, _ := n.cluster.Clock()
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	r := console.Report{
		Ready: ready, State: state, Store: n.DescribeStore(ctx), Ahead: ahead, Delays: n.cluster.Delays(), Samples: n.vitals.After(after),
	}
	if n.config.LogLevels != nil {
		r.LogLevel = n.config.LogLevels.String()
	}
	for _, p := range n.problems.Now() {
		r.Problems = append(r.Problems, console.Problem{Name: p.Kind.Name, Text: p.Text, Since: p.Since})
	}
	return r
}

func (n *Node) setLogLevel(text string) error {
	level, err := zapcore.ParseLevel(text)
	if err != nil {
		return err
	}
	if n.config.LogLevels == nil {
		return fmt.Errorf("node %s runs inside of a Go program, which has the log", n.config.Name)
	}
	n.config.LogLevels.SetLevel(level)
	return nil
}

// counts reads what the node has counted since its start.
func (n *Node) counts() vitals.Counts {
	near := n.sessions.Stats().Near.With(n.documents.Stats()).With(n.values.Stats())
	c := vitals.Counts{
		Reads: near.Hits + near.Misses, Hits: near.Hits,
		News: n.cluster.Stats().ItemsSent, Processor: platform.CPUTime(), Memory: memoryUsed(),
		Sessions: n.sessionCount.Load(),
	}
	for _, times := range n.observed.Times() {
		c.Store = c.Store.With(times)
	}
	for _, t := range n.tenants.traffic.Counts() {
		if t.Tenant != traffic.Nobody { // else it is a health check, or a page of the console
			c.Requests = c.Requests.With(t.Latency)
		}
	}
	for _, t := range n.tenants.traffic.Tenants() {
		c.Requests = c.Requests.With(t.Redis.Latency.Read())
		cached := t.Cache.Read()
		c.Hits += cached.Hits
		c.Reads += cached.Hits
		for _, misses := range cached.Misses {
			c.Reads += misses
		}
	}
	return c
}

// memoryUsed returns how many bytes of memory the Go runtime uses.
func memoryUsed() uint64 {
	read := []runtime.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtime.Read(read)
	return read[0].Value.Uint64() - read[1].Value.Uint64()
}

// purgePages removes pages of a tenant from the caches of all nodes, for the console.
func (n *Node) purgePages(ctx context.Context, name string, pages purge.Selector) (unconfirmed []string, err error) {
	found, err := n.tenants.byName(name)
	if err != nil {
		return nil, err
	}
	scopes, err := pages.Scopes()
	if err != nil {
		return nil, err
	}
	receipt, err := n.purges.Purge(ctx, found.Space, scopes...)
	if err == nil {
		n.announce(found.Space, pages.Paths(), "")
	}
	return receipt.Unconfirmed, err
}

// headOnly is a response of which only status and header are of interest.
type headOnly struct {
	header http.Header
	status int
}

func (h *headOnly) Header() http.Header { return h.header }

func (h *headOnly) WriteHeader(status int) {
	if h.status < http.StatusOK {
		h.status = status
	}
}

func (h *headOnly) Write(body []byte) (int, error) {
	h.WriteHeader(http.StatusOK)
	return len(body), nil
}

// lookInCache asks the proxy of this node for a page, for the console.
func (n *Node) lookInCache(ctx context.Context, url, client string) (console.Cached, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return console.Cached{}, err
	}
	r.RequestURI, r.RemoteAddr = r.URL.RequestURI(), client
	if r.URL.Scheme == "https" {
		r.TLS = &tls.ConnectionState{} // the proxy keeps the pages of each scheme apart
	}
	asked, answer := time.Now(), headOnly{header: http.Header{}}
	n.proxied().ServeHTTP(&answer, r)
	header := answer.header
	status := header.Get("Cache-Status")
	age, _ := strconv.Atoi(header.Get("Age"))
	found := console.Cached{
		Hit: strings.Contains(status, "; hit"), Kept: strings.Contains(status, "; hit") || strings.Contains(status, "; stored"),
		Age: time.Duration(age) * time.Second, Status: answer.status, Header: header,
	}
	storage := httpcache.New(n.config.Cache.Policy).Store(httpcache.Exchange{
		Method: r.Method, Request: r.Header, Status: answer.status, Header: header, Requested: asked, Received: time.Now(),
	})
	if found.Reason = storage.Reason; storage.Response != nil {
		found.Left = storage.Response.TTL(time.Now())
		if site, err := n.tenants.byHost(r.Host); err == nil && !found.Kept { // a page from the disk or another node does not say "stored"
			copies, _ := n.proxy.Copies(ctx, site.Space, r.URL) // after an error, the proxy keeps nothing either
			found.Kept = len(copies) > 0
		}
	}
	return found, nil
}
