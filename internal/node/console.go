package node

import (
	"context"
	"fmt"
	runtime "runtime/metrics"
	"time"

	"go.uber.org/zap/zapcore"

	"klatch/internal/http/traffic"
	"klatch/internal/membership/inspect"
	"klatch/internal/platform"
	"klatch/internal/telemetry/vitals"
)

// describeTimeout bounds the call to DescribeStore.
const describeTimeout = 300 * time.Millisecond

// responder returns the handlers for the web console's RPCs.
func (n *Node) responder() inspect.Responder {
	return inspect.Responder{
		Report: n.report, Drain: func() { n.Drain(true) }, SetLogLevel: n.setLogLevel,
		Queue: n.lockQueue, Explain: n.explainRequest, Slow: n.slowRequests, Use: n.tenantUse, Rules: n.rulesInForce,
		GoCaches: n.caches.Summaries,
	}
}

// report returns the node's status, including the samples with sequence numbers greater than after.
func (n *Node) report(after int64) inspect.Report {
	ready, state := n.Ready()
	ahead, _ := n.cluster.Clock()
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	r := inspect.Report{
		Ready: ready, State: state, Store: n.DescribeStore(ctx), Ahead: ahead, Delays: n.cluster.Delays(),
		Samples: n.vitals.After(after), Day: n.vitals.DayAfter(after),
		Usage: describeUsage(n.records.Quotas.Tenants()), Unsupported: n.tenants.traffic.Unsupported.Counts(),
	}
	if n.config.LogLevels != nil {
		r.LogLevel = n.config.LogLevels.String()
	}
	for _, p := range n.problems.Now() {
		r.Problems = append(r.Problems, inspect.Problem{Name: p.Kind.Name, Text: p.Text, Since: p.Since})
	}
	return r
}

func (n *Node) setLogLevel(text string) error {
	level, err := zapcore.ParseLevel(text)
	if err != nil {
		return err
	}
	if n.config.LogLevels == nil {
		return fmt.Errorf("node %s is embedded in a Go program, which controls logging", n.config.Name)
	}
	n.config.LogLevels.SetLevel(level)
	return nil
}

// counts returns the node's cumulative counters.
func (n *Node) counts() vitals.Counts {
	near := n.records.Stats()
	c := vitals.Counts{
		Reads: near.Hits + near.Misses, Hits: near.Hits,
		Notifications: n.cluster.Stats().ItemsSent, CPU: platform.CPUTime(), Memory: memoryUsed(),
		Sessions: n.sessionCount.Load(),
	}
	for _, times := range n.observed.Times() {
		c.Store = c.Store.With(times)
	}
	for _, t := range n.tenants.traffic.Counts() {
		if t.Tenant != traffic.NoTenant { // skip health checks and console pages
			c.Requests = c.Requests.With(t.Latency)
			c.Errors += t.Classes[5]
		}
	}
	for _, t := range n.tenants.traffic.Tenants() {
		c.Requests = c.Requests.With(t.Redis.Latency.Read())
		c.Errors += t.Redis.Failed.Load()
		hits := t.Cache.Hits.Load()
		c.Hits += hits
		c.Reads += hits
		for _, misses := range t.Cache.Misses() {
			c.Reads += misses
		}
	}
	return c
}

// memoryUsed returns the memory held by the Go runtime, in bytes.
func memoryUsed() uint64 {
	read := []runtime.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtime.Read(read)
	return read[0].Value.Uint64() - read[1].Value.Uint64()
}
