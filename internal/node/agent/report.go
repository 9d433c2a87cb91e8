package agent

import (
	"context"
	"fmt"
	runtime "runtime/metrics"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"klatch/internal/http/traffic"
	"klatch/internal/platform"
	"klatch/internal/record/quota"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/vitals"
)

// describeTimeout bounds the call to DescribeStore.
const describeTimeout = 300 * time.Millisecond

// report returns the node's status, including the samples with sequence numbers greater than after.
func (a *Agent) report(ctx context.Context, after int64) (Report, error) {
	ready, state := a.Node.Ready()
	ahead, _ := a.Cluster.Clock()
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	r := Report{
		Ready: ready, State: state, Store: a.Node.DescribeStore(ctx), Ahead: ahead,
		Samples: a.vitals.After(after), Problems: ActiveProblems(a.Problems),
		Usage: describeUsage(a.Records.Quotas.Tenants()), Applications: a.Applications.Connected(),
		Sessions: a.sessions(), Relayed: a.Relayed(), Unchecked: a.Sessions.Reports.Unchecked(),
		Racing: a.Sessions.Reports.Racing(),
	}
	if a.LogLevel != nil {
		r.LogLevel = a.LogLevel.String()
	}
	return r, nil
}

// counts returns the node's cumulative counters.
func (a *Agent) counts() vitals.Counts {
	near := a.Records.Stats()
	c := vitals.Counts{
		Reads: near.Hits + near.Misses, Hits: near.Hits,
		Notifications: a.Cluster.Stats().ItemsSent, CPU: platform.CPUTime(), Memory: memoryUsed(),
	}
	for _, times := range a.Store.Times() {
		c.Store = c.Store.With(times)
	}
	for _, t := range a.Traffic.Counts() {
		if t.Tenant != traffic.NoTenant { // skip health checks and admin requests
			c.Requests = c.Requests.With(t.Latency)
			c.Errors += t.Classes[5]
		}
	}
	for _, source := range a.Sources.counts {
		source(&c)
	}
	return c
}

// memoryUsed returns the memory held by the Go runtime, in bytes.
func memoryUsed() uint64 {
	read := []runtime.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtime.Read(read)
	return read[0].Value.Uint64() - read[1].Value.Uint64()
}

// describeUsage summarizes the usage of tenants, which are sorted by size. It returns "" if there are none.
func describeUsage(tenants []quota.Tenant) string {
	if len(tenants) == 0 {
		return ""
	}
	var sum quota.Usage
	for _, t := range tenants {
		sum.Add(t.Usage)
	}
	var classes, largest []string
	for class, bytes := range sum {
		if bytes > 0 {
			classes = append(classes, fmt.Sprintf("%s %s", quota.Class(class), size(bytes)))
		}
	}
	text := strings.Join(classes, ", ") + "."
	if len(tenants) == 1 {
		return text
	}
	for _, t := range tenants[:min(len(tenants), 3)] {
		largest = append(largest, t.Name+" "+size(t.Usage.Total()))
	}
	return text + " Largest tenants: " + strings.Join(largest, ", ") + "."
}

func size(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }

// ActiveProblems returns a node's current health problems. The result is never nil.
func ActiveProblems(problems *health.Problems) []Problem {
	all := []Problem{}
	for _, p := range problems.Now() {
		text := strings.ReplaceAll(p.Text, "\n\t", " ") // pgx has an indented line for each attempt to connect
		all = append(all, Problem{Name: p.Kind.Name, Text: text, Since: p.Since.UTC().Truncate(time.Millisecond)})
	}
	return all
}
